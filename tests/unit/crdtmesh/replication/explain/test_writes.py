"""Who wrote each part of a value, on the simulated cluster."""

import pytest

from crdtmesh.crdts import Operation
from crdtmesh.crdts.core import values
from crdtmesh.crdts.registers.register_lww import LWW_REGISTER
from crdtmesh.replication.agreement.registers import CALLS_TAG, STAMP_BYTES, STAMPS_TAG
from crdtmesh.replication.explain.writes import VALUES_BYTES_MAX, WRITES_MAX, writes_of
from crdtmesh.testing import simulated
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import RemoveMemberRequest

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::crdtmesh.testing.SimulationWarning")]

WRITERS = {
    "LWWRegister": ("", lambda value: Operation("set", (value,))),
    "FWWRegister": ("", lambda value: Operation("set", (value,))),
    "LWWMap": ("minutes", lambda value: Operation("put", ("minutes", value))),
    "ORMap": ("north.minutes", lambda value: Operation("update", ("north", "LWWMap", "put", "minutes", value))),
    "UWMap": ("minutes", lambda value: Operation("update", ("minutes", "LWWRegister", "set", value))),
    "RWMap": ("minutes", lambda value: Operation("update", ("minutes", "LWWRegister", "set", value))),
    "JsonDocument": ("north.minutes", lambda value: Operation("set", (("north",), {"minutes": value}))),
}


async def writes(client):
    return [(each.part, each.node, each.value, each.is_read) for each in (await client.explain("farm", "zone")).writes]


async def conflict(cluster, type_name, early, late):
    cluster.partition("n3")
    await cluster.client("n3").state.update("farm", "zone", type_name, early)
    await cluster.advance("1m")
    await cluster.client("n1").state.update("farm", "zone", type_name, late)
    for node in cluster.names:
        cluster.restart(node)
    await cluster.recover()
    await cluster.client("n2").sync()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("type_name", WRITERS)
@simulated(seeds=1)
async def test_winner_and_loser_have_their_nodes_and_times_after_a_restart(cluster, type_name):
    part, write = WRITERS[type_name]
    await conflict(cluster, type_name, write(90), write(2))
    early, late = (part, "n3", 90), (part, "n1", 2)
    won, lost = (early, late) if type_name == "FWWRegister" else (late, early)
    client = cluster.client("n2")
    assert [(*won, True), (*lost, False)] == await writes(client)
    first, second = (await client.explain("farm", "zone")).writes
    assert 59 < abs((first.at - second.at).total_seconds()) < 62
    if type_name != "FWWRegister":
        await client.state.update("farm", "zone", type_name, write(5))
        assert [(part, "n2", 5, True)] == await writes(client)


@simulated(seeds=1)
async def test_write_that_has_lost_to_a_removal_is_not_read(cluster):
    await conflict(cluster, "RWMap", Operation("remove", ("minutes",)), WRITERS["RWMap"][1](2))
    assert [("minutes", "n1", 2, False)] == await writes(cluster.client("n2"))


@simulated(seeds=1)
async def test_scalar_that_a_list_hides_is_not_read(cluster):
    await conflict(cluster, "JsonDocument", Operation("set", (("a",), [7, 8])), Operation("set", (("a",), 1)))
    found = await writes(cluster.client("n2"))
    assert ("a", "n1", 1, False) == found[0]
    assert {("a[0]", "n3", 7, True), ("a[1]", "n3", 8, True)} == set(found[1:])


@simulated(seeds=1)
async def test_writer_keeps_its_name_after_many_restarts_and_its_removal(cluster):
    await cluster.client("n3").register("farm", "zone").set(1)
    for _ in range(3):
        await cluster.advance(2)
        cluster.restart("n3")
        await cluster.recover()
    cluster.crash("n3")
    await cluster.advance("2m")
    await cluster.client("n1").unary("Cluster.RemoveMember", RemoveMemberRequest(name="n3"))
    await cluster.advance("1m")
    assert [("", "n3", 1, True)] == await writes(cluster.client("n2"))


@simulated(count=1, seeds=1)
async def test_large_map_lists_its_newest_keys_and_omits_values_beyond_the_limit(cluster):
    client = cluster.client()
    puts = [Operation("put", (f"k{number}", number)) for number in range(WRITES_MAX + 5)]
    for batch in (puts[:5], puts[5:500], puts[500:], [Operation("put", ("big", "x" * VALUES_BYTES_MAX))]):
        await client.state.update("farm", "zone", "LWWMap", batch)
        await cluster.advance(1)
    big, *others = (await client.explain("farm", "zone")).writes
    assert ("big", True) == (big.part, big.is_omitted)
    assert WRITES_MAX - 1 == len(others)
    assert all(f"k{each.value}" == each.part and each.value >= 5 for each in others)


@simulated(seeds=1)
async def test_row_lists_its_creators_until_an_edit_and_then_only_its_editors(cluster):
    def insert(**fields):
        return Operation("insert", (fields,))

    def edit(value):
        return Operation("update", ({"note": value},))

    client = cluster.client("n2")
    await conflict(cluster, "Row", insert(note="a", age=1), insert(note="b"))
    assert [("note", "n1", "b", True), ("note", "n3", "a", False), ("age", "n3", 1, True)] == await writes(client)
    await conflict(cluster, "Row", edit("c"), edit("d"))
    assert [("note", "n1", "d", True), ("note", "n3", "c", False)] == await writes(client)


def test_write_with_the_highest_ballot_is_read_whatever_the_clocks_say_and_has_no_internal_tags():
    def cell(time, node, ballot):
        tags = {STAMPS_TAG: bytes([ballot]) * STAMP_BYTES, CALLS_TAG: b"internal"}
        return time, node, values.encode(("url", node, tags))

    found = writes_of(LWW_REGISTER, {1: cell(9, b"old", 1), 2: cell(5, b"new", 2)})
    assert [(b"new", ("url", b"new", {}), True), (b"old", ("url", b"old", {}), False)] == [
        (each.replica_id, values.decode(each.data), each.is_read) for each in found
    ]
