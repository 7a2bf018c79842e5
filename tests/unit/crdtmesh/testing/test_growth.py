"""A small request does the same work beside much unrelated data as beside little. The tests count calls, not time."""

import asyncio
import cProfile
from contextlib import contextmanager
from dataclasses import dataclass
from unittest import mock

import pytest

from crdtmesh.common.call_metadata import REBUILD_ACTION
from crdtmesh.crdts.yjs.library.sequence import Sequence
from crdtmesh.replication import offloaded_updates
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from crdtmesh.runtime.durable.delivery import call_index
from crdtmesh.runtime.durable.listing import call_list
from crdtmesh.runtime.durable.listing.call_list import Selection
from crdtmesh.runtime.durable.messages.backlog import Backlog
from crdtmesh.runtime.durable.messages.source import DurableMessages
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.sdk import Context, InvalidRequest, Operation, System, action, applies, listens, timer
from crdtmesh.testing import simulated
from crdtmesh.wire.gen.crdtmesh.v1 import kept_calls_pb2, state_pb2

pytestmark = pytest.mark.filterwarnings("ignore:no handler or program ran")  # these tests check the nodes

system = System("shop")
NAMES = [f"c{number:03}" for number in range(200)]


@system.actor("cart", "till", unnamed=True, state=dict)
class Thing:
    @action
    def remind(self, ctx: Context) -> None:
        pass


@system.actor("van", unnamed=True)
class Van:
    @timer(cron="0 3 29 2 *")
    def inspect(self, ctx: Context) -> None:
        pass

    @timer(every=86_400)
    def refuel(self, ctx: Context) -> None:
        pass


@system.actor("shelf", unnamed=True)
class Shelf:
    @listens("prices")
    def tag(self, ctx: Context) -> None:
        pass


@dataclass
class Booked:
    cents: int = 0


@system.actor("account", unnamed=True, state=Booked, history="90d")
class Account:
    @action
    def book(self, ctx: Context[Booked]) -> None:
        ctx.emit(Booked(5))

    @applies
    def booked(self, state: Booked, event: Booked) -> None:
        state.cents += event.cents


@contextmanager
def counted(owner, name):
    calls = mock.Mock(side_effect=getattr(owner, name))

    def forward(*arguments, **options):
        """Passes on `self`, which the `autospec` mock of a compiled method does not receive."""
        return calls(*arguments, **options)

    with mock.patch.object(owner, name, forward):
        yield calls


BATCHES = {
    "LWWMap": lambda number: Operation("put", (f"item{number}", number)),
    "ORSet": lambda number: Operation("add", (f"item{number}",)),
    "Text": lambda number: Operation("insert", (number // 3, "x")),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", BATCHES)
@simulated(system, seeds=1)
async def test_batch_neither_encodes_nor_parses_its_large_entry(cluster, kind):
    async def add(first, count):
        operations = [BATCHES[kind](number) for number in range(first, first + count)]
        await cluster.client().state.update("shop", "entry", kind, operations, without_value=True)

    await add(0, 1_000)
    with counted(offloaded_updates, "write_row") as rows, counted(Sequence, "apply") as pieces:
        await add(1_000, 100)
        await add(1_100, 100)
    assert (0, 0) == (rows.call_count, pieces.call_count)
    assert 1_200 == len((await cluster.client().state.get("shop", "entry", kind)).value)


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_listing_visits_deleted_keys_once_and_finds_them_when_they_return(cluster):
    client = cluster.client()

    async def keys():
        return [entry.key async for entry in client.state.list("queue")]

    await asyncio.gather(*(client.counter("queue", name).increment() for name in [*NAMES, "last"]))
    await asyncio.gather(*(client.state.delete("queue", name, "PNCounter") for name in NAMES))
    assert ["last"] == await keys()
    with counted(ShardEntries, "_number_of") as visits:
        assert ["last"] == await keys()
    assert visits.call_count < 10
    for name in (NAMES[7], "new"):
        await client.counter("queue", name).increment()
    assert [NAMES[7], "last", "new"] == await keys()
    await cluster.advance(3_600)  # the empty entries are dropped
    await client.counter("queue", NAMES[8]).increment()
    assert [NAMES[7], NAMES[8], "last", "new"] == await keys()


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_instances_of_a_template_are_listed_without_reading_those_of_others(cluster):
    client = cluster.client()

    async def names(parent):
        return [each.name for each in await client.instances("shop", parent=parent)]

    await client.spawn("shop", *NAMES, parent="cart")
    await client.spawn("shop", "front", parent="till")
    assert ["front"] == await names("till")
    with counted(ShardEntries, "peek") as reads:
        assert ["front"] == await names("till")
    assert reads.call_count < 10
    await client.delete("shop", NAMES[0], parent="cart")
    for name in NAMES[:2]:  # the second becomes a namesake
        await client.invoke("shop", name, "remind", parent="till")
    assert ([*NAMES[:2], "front"], NAMES[1:]) == (await names("till"), await names("cart"))


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_templates_are_refused_in_a_listing_of_other_entries(cluster):
    with pytest.raises(InvalidRequest, match="templates"):
        await cluster.client().unary("State.List", state_pb2.ListStateRequest(system="shop", templates=["cart"]), None)


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_paging_through_waiting_calls_visits_each_about_once(cluster):
    client = cluster.client()
    await asyncio.gather(*(client.send("shop", name, "remind", parent="cart", delay=86_400) for name in NAMES))
    found, token = [], ""
    with counted(Selection, "matches") as visits:
        for _ in range(len(NAMES) // 10):
            page = await client.unary(
                "Actors.KeptCalls", kept_calls_pb2.ListKeptCallsRequest(limit=10, page_token=token), None
            )
            assert len(NAMES) == page.count
            found += [call.actor.name for call in page.calls]
            token = page.next_page_token
    assert (NAMES, "") == (sorted(found), token)
    assert visits.call_count < 2 * len(NAMES)


async def list_page(client, **fields):
    return await client.unary("Actors.KeptCalls", kept_calls_pb2.ListKeptCallsRequest(limit=10, **fields), None)


async def paged(client, **fields):
    pages = [await list_page(client, page_token="", **fields)]
    while pages[-1].next_page_token:
        pages.append(await list_page(client, page_token=pages[-1].next_page_token, **fields))
    calls = [call for page in pages for call in page.calls]
    assert {len(calls)} == {page.count for page in pages}
    return sorted(call.actor.name for call in calls)


@pytest.mark.slow
@simulated(system, seeds=1, count=1)
async def test_filtered_lists_and_pauses_visit_no_unrelated_calls(cluster):
    client = cluster.client()
    await asyncio.gather(*(client.send("shop", name, "remind", parent="cart", delay=86_400) for name in NAMES))
    await client.send("shop", "front", "remind", parent="till", delay=3_600)

    async def next_due():
        return (await list_page(client)).calls[0].actor.name

    async def pause():
        return (await client.pause_calls("shop", NAMES[7])).warnings

    requests = {
        "template": (lambda: paged(client, actor="shop/till"), ["front"]),
        "instance": (lambda: paged(client, actor=f"shop/{NAMES[7]}", parent="cart"), [NAMES[7]]),
        "bare name": (lambda: paged(client, actor=f"shop/{NAMES[7]}"), [NAMES[7]]),
        "running": (lambda: paged(client, phase="running"), []),
        "waiting": (lambda: paged(client, phase="waiting", actor="shop/till"), ["front"]),
        "next due": (next_due, "front"),
        "pause": (pause, await pause()),
    }
    for name, (request, expected) in requests.items():
        with counted(Selector, "matches") as visits:
            assert expected == await request(), name
        assert visits.call_count < 20, name


@pytest.mark.slow
@simulated(system, seeds=1, count=1)
async def test_paging_through_schedules_and_timers_visits_each_about_once(cluster):
    client, names = cluster.client(), NAMES[:60]
    await client.spawn("shop", *names, parent="van")
    await cluster.advance(10)
    with counted(Selector, "matches") as visits, counted(call_list, "hashed_id") as hashes:
        assert sorted(names * 2) == await paged(client)
    assert visits.call_count < 4 * len(names)
    assert hashes.call_count < 3 * len(names)
    await list_page(client, page_token="")  # an abandoned list must not show in the next one
    await client.delete("shop", names[0], parent="van")
    await cluster.advance(1)
    assert sorted(names[1:] * 2) == await paged(client)


@pytest.mark.slow
@simulated(system, seeds=1, count=1)
async def test_small_requests_visit_no_backlogs_of_other_subscribers(cluster):
    client, names = cluster.client(), NAMES[:100]
    await client.spawn("shop", *names, parent="shelf")
    await client.pause_calls("shop", "shelf")
    await client.publish("shop", "prices", keep=True)

    async def status():
        return [(lag.actor, lag.pending) for lag in (await client.status()).consumer_lags]

    async def pause():
        await client.pause_calls("shop", "till")
        return (await client.resume_calls("shop", "till")).has_changed

    requests = {
        "status": (status, [("shelf", len(names))]),
        "pause": (pause, True),
        "unknown id": (lambda: client.drop_calls("0123456789ab"), [False]),
        "list of one": (lambda: paged(client, actor=f"shop/{names[7]}", parent="shelf"), [names[7]]),
        "deletion": (lambda: client.delete("shop", "front", parent="till"), [False]),
    }
    for name, (request, expected) in requests.items():
        await request()  # it may build an index
        with (
            counted(Backlog, "elements") as reads,
            counted(DurableMessages, "_all") as scans,
            counted(call_index, "hashed_id") as hashes,
        ):
            assert expected == await request(), name
        assert reads.call_count + hashes.call_count < 20, name
        assert 0 == scans.call_count, name
    assert names == await paged(client)
    await client.resume_calls("shop", "shelf")
    await cluster.advance(5)
    assert [] == await status()


async def deletion(client, names):
    await client.spawn("shop", *names, parent="van")
    return lambda: client.delete("shop", *names, parent="van")


async def rebuild(client, names):
    def call_all(action):
        calls = (client.invoke("shop", name, action, parent="account", operation_id=action) for name in names)
        return asyncio.gather(*calls)

    await call_all("book")
    return lambda: call_all(REBUILD_ACTION)


async def release(client, names):
    locks = [client.lock("shop", name, ttl=600) for name in names]
    await asyncio.gather(*(lock.__aenter__() for lock in locks))
    return lambda: asyncio.gather(*(lock.__aexit__(None, None, None) for lock in locks))


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("prepare", [deletion, rebuild, release])
@simulated(system, seeds=1, count=1)
async def test_ten_times_the_job_makes_about_ten_times_the_function_calls(cluster, prepare):
    client, counts = cluster.client(timeout=60), []
    for size in (2, 20, 200):  # the first run imports modules
        work = await prepare(client, [f"{size}-{name}" for name in NAMES[:size]])
        await cluster.advance(5)
        with cProfile.Profile() as profile:
            await work()
        counts.append(sum(each.callcount for each in profile.getstats()))
    assert 5 < counts[2] / counts[1] < 12
