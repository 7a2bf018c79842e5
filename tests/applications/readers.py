"""Subscribing instances that are created and deleted during an absence, and that the returning node then uses."""

import asyncio
from collections.abc import Iterator

from crdtmesh.sdk import CallError, Client, System, action, listens

_SYSTEM = "readers"
_ATTEMPTS = 4

# Several names of each kind, so that some are in the shards that arrive last.
_RESPAWNED, _DELETED, _NEW = ([f"{kind}{number}" for number in range(8)] for kind in ("respawned", "deleted", "new"))


class Readers:
    """The clients' steps, and their own ledger."""

    def __init__(self) -> None:
        heard = self._heard = set()
        self._listed: set[str] = set()
        self.system = System(_SYSTEM)
        self.system.actor("member", unnamed=True)(type("Member", (), {"greet": action(lambda self, ctx: None)}))

        @self.system.actor("reader", unnamed=True)
        class Reader:
            @listens("news")
            def hear(self, ctx) -> None:
                heard.add(ctx.ref.name)

    async def before(self, office: Client) -> None:
        await office.spawn(_SYSTEM, *_RESPAWNED, parent="member")
        await office.spawn(_SYSTEM, *_DELETED, parent="reader")

    async def meanwhile(self, office: Client) -> None:
        await office.delete(_SYSTEM, *_RESPAWNED, parent="member")
        await office.delete(_SYSTEM, *_DELETED, parent="reader")
        await office.spawn(_SYSTEM, *_NEW, parent="reader")

    async def on_return(self, client: Client) -> None:
        await asyncio.gather(
            _insist(lambda: client.spawn(_SYSTEM, *_RESPAWNED, parent="member")),
            _insist(lambda: client.publish(_SYSTEM, "news", keep=True)),
        )

    async def observe(self, office: Client) -> None:
        self._listed = {each.name for each in await office.instances(_SYSTEM)}

    def problems(self) -> Iterator[str]:
        """operations/voters.md, "Catching up"."""
        if not self._listed.issuperset(_RESPAWNED):
            yield "has lost an acknowledged spawn"
        if not self._heard.issuperset(_NEW):
            yield "has dropped an acknowledged message"
        if (self._listed | self._heard).intersection(_DELETED):
            yield "has revived a deleted instance"


async def _insist(request) -> None:
    """Repeats a request that has timed out during the catch-up."""
    for attempt in range(1, _ATTEMPTS + 1):
        try:
            await request()
        except CallError as error:
            if error.code != "timeout" or attempt == _ATTEMPTS:
                raise
        else:
            return
