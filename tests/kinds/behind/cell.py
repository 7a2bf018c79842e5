"""The base of the table's rows."""

from tests.kinds.behind.actors import RUNS, SHOP

CELLS = {}


class Cell:
    """An operation under a name of its own. A subclass is a row, unless its name begins with `_` or ends in `Cell`.

    `before` runs at the office, and so does `missed` while the node is away. `act` runs at the node as soon as it is
    back, and returns the reply. `after` returns the final state, as the office sees it.
    """

    def __init_subclass__(cls):
        if not (cls.__name__.startswith("_") or cls.__name__.endswith("Cell")):
            CELLS[cls.__name__] = cls

    def __init__(self, name, story):
        self.name = name
        self.story = story

    async def before(self, client):
        pass

    missed = act = after = before

    def returned(self):
        pass

    async def listed(self, client, parent):
        return self.name in [each.name for each in await client.instances(SHOP, parent=parent)]

    async def value(self, client, parent="", type_name=""):
        entry = await client.state.get(SHOP, self.name, type_name, parent=parent)
        return None if entry is None else entry.value

    async def kept(self, client, phase=None):
        rows = await self.story.rows(client)
        return [row for row in rows if self.name in (row.argument, row.actor) and phase in (None, row.phase)]

    async def heard(self, client):
        await client.publish(SHOP, "news", self.name, keep=True)
        await self.story.wait(3)
        return RUNS["heard", self.name]

    async def call(self, client, parent, **options):
        return await client.invoke(SHOP, self.name, "add", parent=parent, **options)
