"""Rows for histories and the service `State`."""

from datetime import UTC, datetime, timedelta

from crdtmesh.crdts import Operation
from crdtmesh.sdk.errors import LockTaken
from tests.kinds.behind.actors import SHOP
from tests.kinds.behind.cell import Cell

_LONG_AGO = datetime(2001, 1, 1, tzinfo=UTC)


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
        await self.add(client, "missed", write="majority")

    async def after(self, client):
        return sorted(await self.value(client) or ())


class Update(_Entry):
    async def missed(self, client):
        await self.add(client, "missed")

    async def act(self, client):
        await self.add(client, "new")


class UpdateOfAnExtendedEntry(Update):
    async def before(self, client):
        self.ttl = 35
        await self.add(client, "old")
        self.ttl = 3_600


class ImportOfAnEditedRow(Cell):
    async def missed(self, client):
        await client.table(SHOP, "rows").insert({"id": self.name, "note": ""})
        await client.table(SHOP, "rows").update(self.name, note="edited")

    async def act(self, client):
        await client.table(SHOP, "rows").insert_many([{"id": self.name, "note": ""}], if_exists="keep")

    async def after(self, client):
        return (await client.table(SHOP, "rows").get(self.name))["note"]


class RepeatedUpdate(Cell):
    async def missed(self, client):
        await client.counter(SHOP, self.name).increment(operation_id=self.name)

    act = missed

    async def after(self, client):
        return await self.value(client)


class ReadAtAMajority(_Entry):
    async def act(self, client):
        return sorted((await client.state.get(SHOP, self.name, "ORSet", read="majority")).value)


class ListAtAMajority(_Entry):
    async def act(self, client):
        return [sorted(each.value) async for each in client.state.list(SHOP, self.name, read="majority")]


class RemovalOfANewEntryAtAMajority(_Entry):
    before = Cell.before

    async def act(self, client):
        return await client.state.delete(SHOP, self.name, "ORSet", write="majority")


class RemovalOfAChangedEntryAtAMajority(RemovalOfANewEntryAtAMajority):
    before = _Entry.before


class AppendToAStream(Cell):
    async def before(self, client):
        await client.stream(SHOP, self.name).append("old", at=_LONG_AGO)

    async def missed(self, client):
        await client.stream(SHOP, self.name).append("missed")

    async def act(self, client):
        return await client.stream(SHOP, self.name).append("new")

    async def after(self, client):
        return sorted([record.value async for record in client.stream(SHOP, self.name).read()])


class TrimOfAStream(AppendToAStream):
    async def act(self, client):
        return await client.stream(SHOP, self.name).trim(before=_LONG_AGO + timedelta(days=1))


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


class SyncOfALiveCopy(Update):
    async def act(self, client):
        async with client.live(SHOP, self.name) as copy:
            await copy.sync(timeout=25)
            return sorted(copy[self.name])
