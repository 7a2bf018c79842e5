"""A request for each gRPC method that writes, with a way to see its effect.

A write is a generator with three parts. It prepares something under a name of its own, yields the function that sends
its request, and then yields whether the effect is there.
"""

import asyncio
import contextlib
from collections import Counter

from crdtmesh.common.entry_keys import IGNORED_FIELDS_PREFIX, MESH_SYSTEM
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.announcements import announcement, entry_key
from crdtmesh.runtime.turns.deduplication import site_receipts
from crdtmesh.sdk import PNCounter, Retry, System, action, follows, listens, timer
from crdtmesh.sdk.client.queues import work_pages
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, cluster_pb2, kept_calls_pb2, state_pb2

SHOP = "shop"
PERIOD_S = 60
RUNS = Counter()
WRITES = {}


class NothingDone(Exception):
    """A response says that the request had no effect."""


class Plain:
    @action
    def note(self, ctx, name: str):
        RUNS[name] += 1

    @action(retry=Retry(attempts=1))
    def fail_once(self, ctx, name: str):
        RUNS[name] += 1
        if RUNS[name] == 1:
            raise ConnectionError

    @action
    async def sleep(self, ctx, length_s: float):
        await asyncio.sleep(length_s)


class Timed(Plain):
    @timer(every=PERIOD_S)
    def poll(self, ctx):
        RUNS[ctx.actor] += 1


class Subscribed(Timed):
    @listens("news")
    def read(self, ctx):
        RUNS[ctx.actor, "news"] += 1


class Counted:
    @action
    def add(self, ctx):
        ctx.state.increment()

    @action
    def count(self, ctx):
        return ctx.state.value


class Ledger:
    @listens("notes")
    def note(self, ctx, name: str):
        RUNS[name] += 1

    @action
    def book(self, ctx):
        ctx.state["is_booked"] = True


class Projection:
    @follows("ledger", from_start=True)
    def apply(self, ctx, event):
        RUNS[ctx.actor] += 1


def shop(attempts):
    system = System(SHOP)
    system.actor("worker", concurrent=True)(Plain)
    system.actor("timed", unnamed=True)(Timed)
    system.actor("subscribed", unnamed=True, state=dict)(Subscribed)
    system.actor("counted", unnamed=True, state=PNCounter)(Counted)
    system.actor("ledger", state=dict, history="9d")(Ledger)
    system.actor(*(f"rebuild-{number}" for number in range(attempts)))(Projection)
    return system


def writes(*methods):
    """Registers a write under the methods that it uses."""

    def register(write):
        WRITES[write] = methods
        return write

    return register


async def value_of(mesh, key):
    entry = await mesh.client.state.get(SHOP, key)
    return entry and entry.value


async def is_instance(mesh, name, parent):
    return name in [each.name for each in await mesh.client.instances(SHOP, parent=parent)]


async def is_paused(mesh, name):
    return name in [each.actor for each in (await mesh.client.status()).pauses]


@writes("Streams.Append")
async def append_to_stream(mesh, name):
    yield lambda client: client.stream(SHOP, name).append(1)
    yield [record.value async for record in mesh.client.stream(SHOP, name).read()] == [1]


@writes("Streams.Trim")
async def trim_stream(mesh, name):
    await mesh.client.stream(SHOP, name).append(1)
    yield lambda client: client.stream(SHOP, name).trim(all=True)
    yield not [record async for record in mesh.client.stream(SHOP, name).read()]


@writes("State.Update")
async def update(mesh, name):
    yield lambda client: client.counter(SHOP, name).increment()
    yield await value_of(mesh, name) == 1


@writes("State.Update")
async def persist_counter(mesh, name):
    await mesh.client.counter(SHOP, name, ttl=PERIOD_S).increment()
    yield lambda client: client.state.update(SHOP, name, "PNCounter", [], ttl=0)
    yield await value_of(mesh, name) == 1


@writes("State.Update")
async def persist_register(mesh, name):
    await mesh.client.state.swap(SHOP, name, 1, ttl=PERIOD_S)
    yield lambda client: client.state.update(SHOP, name, "LWWRegister", [], ttl=0)
    yield await value_of(mesh, name) == 1


@writes("State.UpdateMany")
async def insert_rows(mesh, name):
    rows = [{"id": f"{name}-{number}", "name": name} for number in range(3)]
    yield lambda client: client.table(SHOP, "rows").insert_many(rows)
    yield rows == [await mesh.client.table(SHOP, "rows").get(row["id"]) for row in rows]


@writes("State.Delete")
async def delete_entry(mesh, name):
    await mesh.client.set(SHOP, name).add(1)
    yield lambda client: client.state.delete(SHOP, name)
    yield not await value_of(mesh, name)


@writes("State.CompareAndSet")
async def compare_and_set(mesh, name):
    yield lambda client: client.state.compare_and_set(SHOP, name, None, 1)
    yield await value_of(mesh, name) == 1


@writes("State.Swap")
async def swap(mesh, name):
    yield lambda client: client.state.swap(SHOP, name, 1)
    yield await value_of(mesh, name) == 1


@writes("State.AwaitLock")
async def lock(mesh, name):
    request = state_pb2.AwaitLockRequest(system=SHOP, name=name, holder="ann", wait_ms=500, ttl_ms=3_600_000)
    yield lambda client: client.unary("State.AwaitLock", request, None)
    yield await value_of(mesh, f"lock/{name}") == "ann"


@writes("Actors.Spawn")
async def spawn(mesh, name):
    yield lambda client: client.spawn(SHOP, name, parent="timed")
    yield RUNS[name] and await is_instance(mesh, name, "timed")


@writes("Actors.Spawn")
async def spawn_subscriber(mesh, name):
    yield lambda client: client.spawn(SHOP, name, parent="subscribed")
    yield RUNS[name] and RUNS[name, "news"] and await is_instance(mesh, name, "subscribed")


@writes("Actors.Delete")
async def delete_stateless(mesh, name):
    await mesh.client.spawn(SHOP, name, parent="timed")
    yield lambda client: client.delete(SHOP, name)
    yield not (RUNS[name] or await is_instance(mesh, name, "timed"))


@writes("Actors.Delete")
async def delete_stateful(mesh, name):
    await mesh.client.invoke(SHOP, name, "add", parent="counted")
    yield lambda client: client.delete(SHOP, name)
    yield not await is_instance(mesh, name, "counted")


@writes("Actors.Stop")
async def stop(mesh, name):
    await mesh.client.spawn(SHOP, name, parent="timed")
    yield lambda client: client.stop(SHOP, name)
    yield not RUNS[name]


@writes("Actors.InvokeStream", "ActorHost.Connect")
async def invoke(mesh, name):
    yield lambda client: client.invoke(SHOP, name, "add", parent="counted")
    yield await mesh.client.invoke(SHOP, name, "count") == 1


@writes("Actors.Invoke")
async def delay(mesh, name):
    yield lambda client: client.send(SHOP, "worker", "note", name, delay=PERIOD_S)
    yield RUNS[name]


@writes("Actors.Invoke")
async def submit(mesh, name):
    yield lambda client: client.submit(SHOP, "worker", "note", name)
    yield RUNS[name]


@writes("Actors.Watch")
async def open_answers(mesh, name):
    async def request(client):
        results = client.answers(SHOP, name, "count", parent="counted", on_open="add", patience=0.1)
        async with contextlib.aclosing(results):
            await anext(results)

    yield request
    yield await mesh.client.invoke(SHOP, name, "count")


@writes("Actors.Publish")
async def publish(mesh, name):
    yield lambda client: client.publish(SHOP, "notes", name, keep=True)
    yield RUNS[name]


@writes("Actors.CreateSubscription")
async def subscribe(mesh, name):
    yield lambda client: client.create_subscription(SHOP, "sales", name=name)
    yield await mesh.client.unsubscribe(SHOP, "sales", name=name)


@writes("Actors.Consume")
async def consume(mesh, name):
    """A message that is read and not accepted stays. An acceptance has no response, so it may be lost."""

    async def read(client):
        async with contextlib.aclosing(client.subscribe(SHOP, name, name="reader", patience=0.1)) as messages:
            return (await anext(messages)).value

    await mesh.client.create_subscription(SHOP, name, name="reader")
    await mesh.client.publish(SHOP, name, 1, keep=True)
    yield read
    yield await read(mesh.client) == 1


@writes("Actors.Unsubscribe")
async def unsubscribe(mesh, name):
    await mesh.client.create_subscription(SHOP, "sales", name=name)
    yield lambda client: client.unsubscribe(SHOP, "sales", name=name)
    yield not await mesh.client.unsubscribe(SHOP, "sales", name=name)


@writes("Actors.RebuildProjection")
async def rebuild(mesh, name):
    request = actors_pb2.RebuildRequest(actor={"system": SHOP, "name": name})
    yield lambda client: client.unary("Actors.RebuildProjection", request, None)
    yield RUNS[name] >= 2


@writes("Actors.Job")
async def cancel_job(mesh, name):
    await mesh.client.submit(SHOP, "worker", "note", name, job_id=name, delay=PERIOD_S)
    yield lambda client: client.job(name).cancel()
    yield not RUNS[name]


@writes("Actors.RetryCalls")
async def retry(mesh, name):
    await mesh.client.send(SHOP, "worker", "fail_once", name, call_id=name, delay=0)
    yield lambda client: client.retry_calls(name)
    yield RUNS[name] >= 2


@writes("Actors.DropCalls")
async def drop(mesh, name):
    await mesh.client.send(SHOP, "worker", "note", name, call_id=name, delay=PERIOD_S)
    yield lambda client: client.drop_calls(name)
    yield not RUNS[name]


@writes("Actors.CancelCall")
async def cancel_call(mesh, name):
    await mesh.client.send(SHOP, "worker", "note", name, call_id=name, delay=PERIOD_S)
    yield lambda client: client.cancel_call(SHOP, name)
    yield not RUNS[name]


@writes("Actors.DropWork")
async def drop_work(mesh, name):
    async def request(client):
        work = kept_calls_pb2.WorkRequest(selector={"system": SHOP, "actor": name}, phase="delayed")
        return [page async for page in work_pages(client, work, drops=True)]

    await mesh.client.send(SHOP, name, "add", parent="counted", delay=PERIOD_S)
    yield request
    yield not await is_instance(mesh, name, "counted")


@writes("Actors.PauseCalls")
async def pause(mesh, name):
    yield lambda client: client.pause_calls(SHOP, name)
    yield await is_paused(mesh, name)


@writes("Actors.IgnoreField")
async def ignore_field(mesh, name):
    names = f"{SHOP}\x1f{name}\x1fcharge"
    declared = EntryKey(MESH_SYSTEM, f"declared fields\x1f{names}", "GSet")  # by a release that was rolled back
    mesh.replica.update(declared, [Operation("add", ("tip",))], ticket=None, wall_ms=0)
    request = kept_calls_pb2.IgnoreFieldRequest(system=SHOP, actor=name, action="charge", field="tip")
    yield lambda client: client.unary("Actors.IgnoreField", request, None)
    yield await mesh.client.state.get(MESH_SYSTEM, IGNORED_FIELDS_PREFIX + names)


@writes("Actors.ResumeCalls")
async def resume(mesh, name):
    await mesh.client.pause_calls(SHOP, name)
    yield lambda client: client.resume_calls(SHOP, name)
    yield not await is_paused(mesh, name)


@writes("Actors.Schedule")
async def schedule(mesh, name):
    yield lambda client: client.schedule(SHOP, name, "add", parent="counted", cron=f"@every {PERIOD_S}s")
    yield await is_instance(mesh, name, "counted")


@writes("Actors.ForgetSite")
async def forget_site(mesh, name):
    yield lambda client: client.unary("Actors.ForgetSite", kept_calls_pb2.ForgetSiteRequest(name=name), None)
    yield site_receipts.short_hash(name) in site_receipts._generations(mesh.replica)


@writes("Cluster.RemoveMember")
async def remove_member(mesh, name):
    mesh.replica.update(entry_key(name), [announcement(bytes(8), [])], ticket=None, wall_ms=0)
    yield lambda client: client.remove_member(name, force=True)
    yield mesh.replica.read(entry_key(name)) is None


@writes("Cluster.Reclaim")
async def reclaim(mesh, name):
    async def request(client):
        # A request frees all stranded stock, so this stock cannot be prepared before the earlier requests.
        lost_run = name.encode().ljust(16).hex()
        operations = [Operation("increment", (1,)), Operation("transfer", (lost_run, 1))]
        await mesh.client.state.update(SHOP, name, "BoundedCounter", operations, write="majority")
        response = await client.unary("Cluster.Reclaim", cluster_pb2.ReclaimRequest(), None)
        if name not in [each.key for each in response.counters]:
            raise NothingDone

    yield request
    left = await mesh.client.unary("Cluster.Reclaim", cluster_pb2.ReclaimRequest(dry_run=True), None)
    yield name not in [each.key for each in left.counters]
