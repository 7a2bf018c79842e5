"""A node with ephemeral storage leaves the voter lists when it stops, unless it is the last voter."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

import pytest

from crdtmesh.edge.grpc_api.cluster import MajorityMissing, MemberAlive
from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import LevelUnreached
from crdtmesh.engine.replica_requests import ReplicaRequests
from crdtmesh.node import departure
from crdtmesh.node.departure import depart, heirs, spread
from crdtmesh.node.voting import removals
from crdtmesh.node.voting.removals import Removals
from crdtmesh.node.voting.voters import Voters
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM, Level
from tests.unit.crdtmesh.node.rights.counter_rights_helpers import engines
from tests.unit.crdtmesh.node.rights.own_rights_helpers import enlist
from tests.unit.crdtmesh.node.voting.removals_helpers import SECOND_NS, mesh, separate


def voters_at(name: str, engine: Engine) -> Voters:
    return Voters(name, engine.replica, wall_ms=lambda: 1_000)


async def departed(name: str, engine: Engine, peers: Collection[str]) -> bool:
    voters = voters_at(name, engine)
    own = Removals(engine, voters, wall_ms=lambda: 1_000)
    return await depart(own, peers)


@pytest.mark.slow
async def test_nodes_that_stop_one_after_the_other_leave_the_last_one_on_the_list() -> None:
    nodes = await mesh("a", "b", "c")
    left = []
    for name, engine in nodes.items():
        engine.replica.retire()
        left.append(await departed(name, engine, [peer for peer in nodes if peer != name]))
        await asyncio.sleep(0.05)
    assert [True, True, False] == left
    assert ["c"] == voters_at("c", nodes["c"]).of(MESH_SYSTEM)


async def test_node_that_voted_alone_until_others_found_it_leaves_their_list() -> None:
    nodes = engines("a", "b")
    for name, engine in nodes.items():
        enlist(engine, name)
    assert ["b"] == voters_at("b", nodes["b"]).of(MESH_SYSTEM)
    nodes["b"].replica.retire()
    assert await departed("b", nodes["b"], ["a"])
    assert ["a"] == voters_at("a", nodes["a"]).of(MESH_SYSTEM)


@pytest.mark.slow
async def test_nodes_that_stop_at_once_all_stay_on_the_list() -> None:
    nodes = engines("a", "b")
    enlist(nodes["a"], *nodes)
    await asyncio.sleep(0.05)
    for engine in nodes.values():
        engine.replica.retire()
    assert not any([await departed(name, engine, nodes) for name, engine in nodes.items()])
    assert ["a", "b"] == voters_at("b", nodes["b"]).of(MESH_SYSTEM)


@pytest.mark.parametrize(
    ("told", "expected"),
    [
        ([{"b": 40_000, "c": 50_000}, {"b": 20_000, "c": 30_000}, {"b": 0, "c": 20_000}], True),
        ([{"b": 40_000}], False),
        ([{"b": 40}], False),  # in flight from a third node
        ([{}], False),  # a peer of an earlier release
        ([{"gone": 0}], False),
    ],
)
async def test_ephemeral_node_waits_until_another_node_has_all_its_data(
    monkeypatch: pytest.MonkeyPatch,
    told: list[dict[str, int]],
    expected: bool,
) -> None:
    for name in ("SHARD_TIMEOUT_S", "RESPONSE_TIMEOUT_S", "REPAIR_PERIOD_S"):
        monkeypatch.setattr(departure, name, 0.01)

    async def lacking() -> dict[str, int]:
        return told.pop(0) if len(told) > 1 else told[0]

    assert expected is await departure.handed_over(lacking, ["b", "c"])
    assert not await departure.handed_over(lacking, [])


async def test_departing_node_sends_its_data_to_voters() -> None:
    nodes = engines("a", "b", "c")
    assert ["a", "c"] == [*heirs(voters_at("b", nodes["b"]), ["a", "c"])], "without voters, all peers get the data"
    enlist(nodes["b"], "a")

    assert ["a"] == [*heirs(voters_at("b", nodes["b"]), ["a", "c"])]


class Members:
    """A fake membership with only what `remove_member` needs."""

    def __init__(self, *present: str) -> None:
        self.present = present
        self.removed: list[str] = []

    def is_present(self, name: str) -> bool:
        return name in self.present

    def starts(self) -> dict[str, str]:
        return dict.fromkeys(self.present, "")

    def remove(self, name: str) -> None:
        self.removed.append(name)


async def test_member_is_removed_by_force_only_while_it_is_alive_or_no_majority_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(departure, "SPREAD_TIMEOUT_NS", 1)
    monkeypatch.setattr(removals, "REQUEST_TIMEOUT_NS", SECOND_NS // 20)
    nodes = await mesh("a", "b", "c")
    separate(nodes, "a")
    engine, voters, members = nodes["a"], voters_at("a", nodes["a"]), Members("a")
    own = Removals(engine, voters, wall_ms=lambda: 1_000)

    async def remove(name: str, members: Members, *, is_forced: bool = False) -> list[str]:
        return await departure.remove_member(own, members, name, is_forced=is_forced)

    with pytest.raises(MemberAlive):
        await remove("b", Members("a", "b"))
    with pytest.raises(MajorityMissing, match=r"missing: b, c.*--force"):
        await remove("c", members)
    assert (["a", "b", "c"], []) == (voters.of(MESH_SYSTEM), members.removed)

    assert [MESH_SYSTEM] == await remove("c", members, is_forced=True)
    assert [MESH_SYSTEM] == await remove("b", members), "of two voters, one can be removed without force"
    assert (["a"], ["c", "b"]) == (voters.of(MESH_SYSTEM), members.removed)


async def test_before_a_removal_a_majority_is_brought_up_to_date_if_there_is_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    nodes = engines("a", "b")
    enlist(nodes["a"], *nodes)
    read: list[tuple[str, str, Level]] = []

    async def read_range_at(self: ReplicaRequests, system: str, prefix: str, level: Level, *, timeout_ns: int) -> None:
        read.append((system, prefix, level))
        raise LevelUnreached(1, 2)

    monkeypatch.setattr(ReplicaRequests, "read_range_at", read_range_at)
    await spread(nodes["a"])
    assert [(MESH_SYSTEM, "", MAJORITY)] == read


async def test_leaving_node_hands_its_state_over_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its machine may be released as soon as the node has stopped."""
    monkeypatch.setattr(departure, "REPAIR_PERIOD_S", 0.001)
    nodes = await mesh("a", "b")
    told = [50_000, 10_000, 0]
    voters = voters_at("a", nodes["a"])

    async def lacking() -> dict[str, int]:
        assert ["a", "b"] == voters.of(MESH_SYSTEM), "the node stays a voter until a peer has all its data"
        return {"b": told.pop(0)}

    await departure.leave(Removals(nodes["a"], voters, wall_ms=lambda: 1_000), ["b"], lacking=lacking)
    assert [] == told
    assert ["b"] == voters.of(MESH_SYSTEM)


async def test_handover_of_a_few_large_events_continues_while_the_link_is_up(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SHARD_TIMEOUT_S", "RESPONSE_TIMEOUT_S", "REPAIR_PERIOD_S"):
        monkeypatch.setattr(departure, name, 0.001)
    responses = [2] * 20 + [1] * 20 + [0]

    async def lacking() -> dict[str, int]:
        return {"b": responses.pop(0)}

    assert await departure.handed_over(lacking, ["b"], linked=lambda: ["b"])


async def test_stalled_handover_over_a_live_link_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("LINKED_STALL_S_MAX", "REPAIR_PERIOD_S"):
        monkeypatch.setattr(departure, name, 0.001)

    async def lacking() -> dict[str, int]:
        return {"b": 2}

    assert not await departure.handed_over(lacking, ["b"], linked=lambda: ["b"])
