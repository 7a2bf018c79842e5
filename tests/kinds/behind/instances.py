"""Rows for spawning, calling, deleting and stopping instances."""

import contextlib

from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from tests.kinds.behind.actors import RUNS, SHOP
from tests.kinds.behind.cell import Cell

# --- Spawn


class SpawnOfADeletedInstance(Cell):
    async def before(self, client):
        await client.spawn(SHOP, self.name, parent="reader")

    async def missed(self, client):
        await client.delete(SHOP, self.name, parent="reader")

    act = before

    async def after(self, client):
        return await self.listed(client, "reader"), await self.heard(client)


class SpawnOfADeletedIdleInstance(Cell):
    """No later call records the instance again."""

    async def before(self, client):
        await client.spawn(SHOP, self.name, parent="order")

    async def missed(self, client):
        await client.delete(SHOP, self.name, parent="order")

    act = before

    async def after(self, client):
        return await self.listed(client, "order")


class SpawnOfATakenName(Cell):
    async def missed(self, client):
        await client.spawn(SHOP, self.name, parent="order")

    async def act(self, client):
        await client.spawn(SHOP, self.name, parent="quote")

    async def after(self, client):
        return await self.listed(client, "order"), await self.listed(client, "quote")


class SpawnOfAFreedName(SpawnOfATakenName):
    before = SpawnOfATakenName.missed

    async def missed(self, client):
        await client.delete(SHOP, self.name, parent="order")


# --- Invoke and InvokeStream


class CallCell(Cell):
    parent = ""
    is_existing = False

    async def before(self, client):
        return await self.call(client, self.parent)

    missed = before

    async def act(self, client):
        return await self.call(client, self.parent, existing=self.is_existing)

    async def after(self, client):
        found = await self.value(client, self.parent, "PNCounter" if self.parent == "tally" else "LWWRegister")
        return await self.listed(client, self.parent), found.get("count") if isinstance(found, dict) else found


class CallOfAMajorityActor(CallCell):
    parent = "order"


class CallOfALocalActor(CallCell):
    parent = "cart"


class CallOfAnAvailableActor(CallCell):
    parent = "table"


class CallOfACrdtActor(CallCell):
    parent = "tally"


class CallByANewBareName(CallCell):
    parent = "tally"
    before = Cell.before

    async def act(self, client):
        await self.call(client, "")


class CallByAReusedBareName(Cell):
    async def before(self, client):
        await client.spawn(SHOP, self.name, parent="tally")

    async def missed(self, client):
        await client.delete(SHOP, self.name, parent="tally")
        await client.spawn(SHOP, self.name, parent="cart")

    async def act(self, client):
        return await self.call(client, "")

    async def after(self, client):
        return await self.value(client, "tally"), await self.value(client, "cart", "LWWRegister")


class ExistingCallOfANewInstance(CallCell):
    parent = "tally"
    is_existing = True
    before = Cell.before


class _Deleted(CallCell):
    async def missed(self, client):
        await client.delete(SHOP, self.name, parent=self.parent)


class ExistingCallOfADeletedInstance(_Deleted):
    parent = "tally"
    is_existing = True


class CallOfADeletedMajorityInstance(_Deleted):
    parent = "order"


class CallOfADeletedLocalInstance(_Deleted):
    parent = "cart"


class CallOfADeletedCrdtInstance(_Deleted):
    parent = "tally"


class CallOfADeletedSubscriber(_Deleted):
    parent = "inbox"

    async def after(self, client):
        await client.publish(SHOP, "mail", self.name, keep=True)
        await self.story.wait(3)
        return await self.listed(client, "inbox"), self.name in (await self.value(client, "inbox") or ())


class RepeatedCallOfAMajorityActor(CallCell):
    parent = "order"

    async def missed(self, client):
        return await self.call(client, self.parent, operation_id=self.name)

    act = missed


class RepeatedCallOfACrdtActor(RepeatedCallOfAMajorityActor):
    parent = "tally"


# --- Delete and Stop


class _Delete(CallCell):
    before = Cell.before
    is_bare = False

    async def act(self, client):
        return await client.delete(SHOP, self.name, parent="" if self.is_bare else self.parent)


class DeletionOfANewMajorityInstance(_Delete):
    parent = "order"


class DeletionOfANewLocalInstance(_Delete):
    parent = "cart"


class DeletionOfANewCrdtInstance(_Delete):
    parent = "tally"


class DeletionByANewBareName(_Delete):
    parent = "order"
    is_bare = True


class DeletionOfAChangedLocalInstance(_Delete):
    parent = "cart"
    before = CallCell.before


class TickingCell(Cell):
    async def spawn(self, client):
        await client.spawn(SHOP, self.name, parent="beacon")

    async def after(self, client):
        count = RUNS["tick", self.name]
        await self.story.wait(8)
        return RUNS["tick", self.name] > count


class SpawnOfADeletedTimer(TickingCell):
    before = act = TickingCell.spawn

    async def missed(self, client):
        await client.delete(SHOP, self.name, parent="beacon")


class StopOfANewTimer(TickingCell):
    missed = TickingCell.spawn

    async def act(self, client):
        await client.stop(SHOP, self.name, parent="beacon")


# --- Watch, and Spawn's HTTP routes


class WatchByANewBareName(CallByANewBareName):
    async def act(self, client):
        async with contextlib.aclosing(client.answers(SHOP, self.name, "get", patience=20)) as results:
            await anext(results)


class HttpSpawnOfADeletedTimer(SpawnOfADeletedTimer):
    async def act(self, client):
        request = protocol_pb2.SpawnRequest(actors=[{"system": SHOP, "name": self.name, "parent": "beacon"}])
        await self.story.post(f"/system/{SHOP}/actors/spawn", request)


class HttpCallByANewBareName(CallByANewBareName):
    async def act(self, client):
        actor = {"id": {"system": SHOP, "name": self.name}}
        request = protocol_pb2.InvocationRequest(system={"name": SHOP}, actor=actor, action_name="add")
        await self.story.post(f"/system/{SHOP}/actors/{self.name}/invoke", request)
