"""Rows for histories, and for the methods of the service `State` that `twins` does not draw."""

from crdtmesh.crdts import Operation
from crdtmesh.sdk.errors import LockTaken
from tests.kinds.behind.actors import SHOP
from tests.kinds.behind.cell import Cell


class History(Cell):
    async def before(self, client):
        await self.call(client, "journal")

    missed = before

    async def act(self, client):
        return len([each async for each in client.history(SHOP, self.name, parent="journal")])


class _Entry(Cell):
    ttl = None

    async def add(self, client, element, **options):
        await client.state.update(SHOP, self.name, "ORSet", [Operation("add", (element,))], ttl=self.ttl, **options)

    async def before(self, client):
        await self.add(client, "old")

    async def missed(self, client):
        await self.add(client, "missed")

    async def after(self, client):
        return sorted(await self.value(client) or ())


class UpdateOfAnExtendedEntry(_Entry):
    async def before(self, client):
        self.ttl = 35
        await self.add(client, "old")
        self.ttl = 3_600

    async def act(self, client):
        await self.add(client, "new")


class CompareAndSet(Cell):
    async def missed(self, client):
        await client.state.swap(SHOP, self.name, "missed")

    async def act(self, client):
        return (await client.state.compare_and_set(SHOP, self.name, None, "new")).applied

    async def after(self, client):
        return await self.value(client, "", "LWWRegister")


class Swap(CompareAndSet):
    async def act(self, client):
        return (await client.state.swap(SHOP, self.name, "new")).previous


class Lock(Cell):
    async def missed(self, client):
        await client.state.swap(SHOP, f"lock/{self.name}", "the office")

    async def act(self, client):
        try:
            async with client.lock(SHOP, self.name, wait=2):
                return "acquired"
        except LockTaken:
            return "held"


class SaleOfSoldStock(Cell):
    async def before(self, client):
        await client.counter(SHOP, self.name, kind="BoundedCounter").increment(4)

    async def missed(self, client):
        await client.counter(SHOP, self.name, kind="BoundedCounter").decrement(1)

    async def act(self, client):
        await client.counter(SHOP, self.name, kind="BoundedCounter").decrement(4)

    async def after(self, client):
        return (await self.value(client))["value"]


class SyncOfALiveCopy(_Entry):
    async def act(self, client):
        async with client.live(SHOP, self.name) as copy:
            await copy.sync(timeout=25)
            return sorted(copy[self.name])
