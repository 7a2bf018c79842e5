"""`state reclaim` frees the rights of former members in all counters, and only on one node."""

import asyncio

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.cluster import MajorityMissing, ReclaimBusy
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.node.rights import stranded_rights
from crdtmesh.node.rights.own_rights import heir_of
from crdtmesh.node.rights.run_owners import DISKS_KEY, Disk, read_disks
from crdtmesh.node.rights.stranded_rights import StrandedRights
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.state.counter_shares import own_rights
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import ReclaimRequest, ReclaimResponse
from tests.unit.crdtmesh.node.rights.counter_rights_helpers import KEY, change, engines
from tests.unit.crdtmesh.node.rights.own_rights_helpers import enlist
from tests.unit.crdtmesh.node.voting.removals_helpers import mesh, separate

REMOVED, OFF, UNLISTED = "f1" * 16, "f2" * 16, "f3" * 16
BREAD = KEY._replace(key="bread")


def give(engine: Engine, key: EntryKey, run: str, amount: int) -> None:
    change(engine, key, "increment", amount)
    engine.replica.update(key, [Operation("transfer", (run, amount))], ticket=None, wall_ms=1_000)
    engine.wake()


def record(engine: Engine, node: str, run: str) -> None:
    engine.replica.update(DISKS_KEY, [Disk(node, "start", (run,)).writing()], ticket=None, wall_ms=1_000)


def tracker(engine: Engine, node: str, *members: str) -> StrandedRights:
    """Returns the tracker of a node that sees no other member running, and knows of both counters."""
    found = StrandedRights(
        engine, node, b"\x01", [], enrolled=lambda: {node, *members}, starts=lambda: {node: "01"}, wall_ms=lambda: 1_000
    )
    found.changed(KEY)
    found.changed(BREAD)
    return found


def amounts(response: ReclaimResponse) -> dict[str, int]:
    return {each.key: each.amount for each in response.counters}


@pytest.fixture
async def office() -> Engine:
    """A sole voter. A removed till holds 10 and 4 of two counters."""
    engine = engines("office")["office"]
    enlist(engine, "office")
    record(engine, "till", REMOVED)
    give(engine, KEY, REMOVED, 10)
    give(engine, BREAD, REMOVED, 4)
    return engine


async def test_dry_run_lists_what_the_command_then_frees(office: Engine) -> None:
    stranded = tracker(office, "office")
    assert {"bread": 4, "stock": 10} == amounts(await stranded.reclaim(ReclaimRequest(dry_run=True)))
    assert 0 == own_rights(office.replica, KEY)
    assert 14 == stranded.amount
    (warning,) = stranded.warnings()
    assert "'till'" in warning
    assert "crdtmesh state reclaim" in warning

    assert {"bread": 4, "stock": 10} == amounts(await stranded.reclaim(ReclaimRequest()))

    assert 10 == own_rights(office.replica, KEY)
    assert 4 == own_rights(office.replica, BREAD)
    assert [] == list(stranded.warnings())


async def test_rights_that_may_belong_to_an_absent_member_stay(office: Engine) -> None:
    record(office, "laptop", OFF)
    give(office, KEY, OFF, 5)
    give(office, KEY, UNLISTED, 3)

    response = await tracker(office, "office", "laptop").reclaim(ReclaimRequest())

    assert 10 == own_rights(office.replica, KEY)
    assert 3 == response.undecided
    assert ["laptop"] == response.awaited


async def test_unlisted_run_is_freed_while_all_members_are_running(office: Engine) -> None:
    give(office, KEY, UNLISTED, 3)
    await tracker(office, "office").reclaim(ReclaimRequest())
    assert 13 == own_rights(office.replica, KEY)


async def test_counters_beyond_the_limit_are_left_for_the_next_request(
    office: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stranded_rights, "COUNTERS_PER_REQUEST_MAX", 1)
    stranded = tracker(office, "office")
    assert {"stock": 10} == amounts(await stranded.reclaim(ReclaimRequest(dry_run=True, skip=1)))
    assert [1, 0] == [(await stranded.reclaim(ReclaimRequest())).remaining for _ in range(2)]
    assert 0 == stranded.amount


async def test_lists_of_many_former_disks_are_deleted_unless_they_hold_rights(office, monkeypatch) -> None:
    monkeypatch.setattr(stranded_rights, "_FORMER_DISKS_MAX", 3)
    for number in range(20):
        record(office, f"pod-{number}", f"{number:032x}")
    await tracker(office, "office").reclaim(ReclaimRequest(dry_run=True))
    assert {"office", "till", "pod-18", "pod-19"} == {disk.node for disk in read_disks(office.replica)}


async def test_command_is_refused_without_a_majority(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stranded_rights, "_CATCH_UP_NS", 1)
    nodes = await mesh("a", "b", "c")
    record(nodes["a"], "till", REMOVED)
    give(nodes["a"], KEY, REMOVED, 10)
    separate(nodes, "a")
    with pytest.raises(MajorityMissing):
        await tracker(nodes["a"], "a", "b", "c").reclaim(ReclaimRequest())
    assert 0 == own_rights(nodes["a"].replica, KEY)


async def test_run_that_another_member_has_claimed_is_freed_only_after_that_member_is_removed() -> None:
    nodes = await mesh("a", "b", "c")
    record(nodes["a"], "till", REMOVED)
    record(nodes["a"], "b", nodes["b"].replica.replica_id.hex())
    give(nodes["a"], KEY, REMOVED, 10)
    await asyncio.sleep(0)
    await heir_of(nodes["b"], PendingCalls(nodes["b"]), REMOVED)

    with pytest.raises(ReclaimBusy, match="b has begun"):
        await tracker(nodes["a"], "a", "b", "c").reclaim(ReclaimRequest())
    assert 0 == own_rights(nodes["a"].replica, KEY)

    await tracker(nodes["a"], "a", "c").reclaim(ReclaimRequest())
    assert 10 == own_rights(nodes["a"].replica, KEY)


async def test_run_whose_heir_may_be_an_absent_member_does_not_block_the_other_stock() -> None:
    nodes = await mesh("a", "b", "c")
    office, other = nodes["a"], "ee" * 16
    for name, run, amount in [("till", REMOVED, 10), ("kiosk", other, 5)]:
        record(office, name, run)
        give(office, KEY, run, amount)
    await asyncio.sleep(0)
    await heir_of(nodes["b"], PendingCalls(nodes["b"]), REMOVED)  # no list has the run of b

    response = await tracker(office, "a", "c").reclaim(ReclaimRequest())
    assert [5] == [counter.amount for counter in response.counters]
    assert (10, ["c"]) == (response.undecided, response.awaited)
    assert 5 == own_rights(office.replica, KEY)

    await tracker(office, "a").reclaim(ReclaimRequest())
    assert 15 == own_rights(office.replica, KEY)
