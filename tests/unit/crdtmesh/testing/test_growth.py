"""A small request does the same work beside much unrelated data as beside little. The tests count calls, not time."""

import asyncio
from contextlib import contextmanager
from unittest import mock

import pytest

from crdtmesh.crdts.yjs.library.sequence import Sequence
from crdtmesh.replication import offloaded_updates
from crdtmesh.replication.state.entry_table import EntryTable
from crdtmesh.runtime.durable.call_list import Selection
from crdtmesh.sdk import Context, InvalidRequest, Operation, System, action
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


@contextmanager
def counted(owner, name):
    with mock.patch.object(owner, name, autospec=True, side_effect=getattr(owner, name)) as calls:
        yield calls


BATCHES = {
    "LWWMap": lambda number: Operation("put", (f"item{number}", number)),
    "ORSet": lambda number: Operation("add", (f"item{number}",)),
    "Text": lambda number: Operation("insert", (number // 3, "x")),
}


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


@simulated(system, seeds=1)
async def test_listing_visits_deleted_keys_once_and_finds_them_when_they_return(cluster):
    client = cluster.client()

    async def keys():
        return [entry.key async for entry in client.state.list("queue")]

    await asyncio.gather(*(client.counter("queue", name).increment() for name in [*NAMES, "last"]))
    await asyncio.gather(*(client.state.delete("queue", name, "PNCounter") for name in NAMES))
    assert ["last"] == await keys()
    with counted(EntryTable, "_number_of") as visits:
        assert ["last"] == await keys()
    assert visits.call_count < 10
    for name in (NAMES[7], "new"):
        await client.counter("queue", name).increment()
    assert [NAMES[7], "last", "new"] == await keys()
    await cluster.advance(3_600)  # the empty entries are dropped
    await client.counter("queue", NAMES[8]).increment()
    assert [NAMES[7], NAMES[8], "last", "new"] == await keys()


@simulated(system, seeds=1)
async def test_instances_of_a_template_are_listed_without_reading_those_of_others(cluster):
    client = cluster.client()

    async def names(parent):
        return [each.name for each in await client.instances("shop", parent=parent)]

    await client.spawn("shop", *NAMES, parent="cart")
    await client.spawn("shop", "front", parent="till")
    assert ["front"] == await names("till")
    with counted(EntryTable, "peek") as reads:
        assert ["front"] == await names("till")
    assert reads.call_count < 10
    await client.delete("shop", NAMES[0], parent="cart")
    for name in NAMES[:2]:  # the second becomes a namesake
        await client.invoke("shop", name, "remind", parent="till")
    assert ([*NAMES[:2], "front"], NAMES[1:]) == (await names("till"), await names("cart"))


@simulated(system, seeds=1)
async def test_templates_are_refused_in_a_listing_of_other_entries(cluster):
    with pytest.raises(InvalidRequest, match="templates"):
        await cluster.client().unary("State.List", state_pb2.ListStateRequest(system="shop", templates=["cart"]), None)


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
