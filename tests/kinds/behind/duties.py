"""Rows for the background work that nobody requests."""

import functools

from tests.kinds.behind.actors import RUNS, SHOP
from tests.kinds.behind.cell import Cell
from tests.kinds.behind.entries import UpdateOfAnExtendedEntry
from tests.kinds.behind.instances import CallCell, TickingCell


class TimerOfADeletedInstance(Cell):
    async def before(self, client):
        await client.spawn(SHOP, self.name, parent="rental")

    async def missed(self, client):
        await client.delete(SHOP, self.name, parent="rental")

    async def after(self, client):
        return await self.listed(client, "rental"), await self.value(client, "rental", "LWWRegister") is not None


class TimerOfAStoppedInstance(TickingCell):
    before = TickingCell.spawn

    async def missed(self, client):
        await client.stop(SHOP, self.name, parent="beacon")

    def returned(self):
        RUNS["tick", self.name] = 0

    async def after(self, client):
        return RUNS["tick", self.name] > 0


class TimerOfALocalActor(CallCell):
    parent = "rota"
    act = Cell.act


class InitOfALocalActor(Cell):
    async def before(self, client):
        await self.call(client, "")

    missed = before

    async def after(self, client):
        return await self.call(client, "")


class CancelledCallThatCameDue(Cell):
    async def before(self, client):
        await client.send(SHOP, "worker", "note", self.name, delay=50, call_id=self.name)

    async def missed(self, client):
        await client.cancel_call(SHOP, self.name)

    async def after(self, client):
        return RUNS["note", self.name]


class FinishedCallThatCameDue(CancelledCallThatCameDue):
    missed = Cell.missed


class CancelledJobThatCameDue(CancelledCallThatCameDue):
    async def before(self, client):
        await client.submit(SHOP, "worker", "note", self.name, delay=50, job_id=self.name)

    async def missed(self, client):
        await client.job(self.name).cancel()


class DroppedSchedule(CancelledCallThatCameDue):
    async def before(self, client):
        await client.schedule(SHOP, self.name, "note", self.name, parent="queue", cron="* * * * *")

    async def missed(self, client):
        await client.drop_calls(*[row.id for row in await self.kept(client)])
        await self.story.wait(1)
        RUNS["note", self.name] = 0


class ExpiryOfAnExtendedEntry(UpdateOfAnExtendedEntry):
    act = Cell.act


class ExpiryOfAnExtendedInstance(CallCell):
    parent = "visit"
    act = Cell.act

    async def missed(self, client):
        await self.call(client, self.parent)
        self.story.keep_calling(functools.partial(self.call, client, self.parent))

    async def after(self, client):
        return await self.listed(client, "visit"), await self.call(client, "visit") > 3


class Projection(Cell):
    async def before(self, client):
        await client.invoke(SHOP, f"source-{self.name}", "add")

    missed = before

    async def after(self, client):
        return await self.value(client, "", "LWWRegister")


class RetentionOfAHistory(CallCell):
    """The first event expires during the absence. Its removal must not bring the old state back."""

    parent = "diary"
    act = Cell.act


class RightsOfAnEndedRun(Cell):
    """The node's stock is neither lost nor doubled when it takes back the rights of its last run."""

    async def before(self, client):
        await self._stock(self.story.client_at_node()).increment(4)

    async def missed(self, client):
        await self._stock(client).increment(2)
        await self._stock(client).decrement(2)

    async def after(self, client):
        stock = await self.value(client)
        return stock["value"], sum(stock["rights"].values())

    def _stock(self, client):
        return client.counter(SHOP, self.name, kind="BoundedCounter")
