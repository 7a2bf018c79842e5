"""The grace period that decides when a difference between replicas is repaired."""

from __future__ import annotations

import pytest

from crdtmesh.replication import messages
from crdtmesh.replication.anti_entropy.grace import AppliedHistory, Grace
from crdtmesh.replication.options import SECOND_NS, ReplicationOptions
from crdtmesh.replication.outputs import SendTo
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, kind_of

MS = SECOND_NS // 1000
OPTIONS = ReplicationOptions()
LONGEST = OPTIONS.repair_interval_ns - OPTIONS.repair_jitter_ns


def kinds(sent: list[SendTo]) -> list[str]:
    return [kind_of(message).name for message in sent]


# --- the grace period


def measured(*trips_ms: int, peer: str = "b", grace: Grace | None = None) -> Grace:
    grace = Grace(OPTIONS) if grace is None else grace
    for trip_ms in trips_ms:
        grace.asked(peer, 0)
        grace.answered(peer, trip_ms * MS)
    return grace


def test_grace_period_is_the_shortest_round_interval_until_a_round_trip_is_measured() -> None:
    assert Grace(OPTIONS).ns == LONGEST


@pytest.mark.parametrize(
    ("trips_ms", "grace_ms"), [((100,), 300), ((1,), 50), ((700,), 750), ((100,) * 50, 100), ((100, 100), 250)]
)
def test_grace_period_follows_the_round_trip_time_within_bounds(trips_ms: tuple[int, ...], grace_ms: int) -> None:
    assert grace_ms == pytest.approx(measured(*trips_ms).ns / MS, abs=1)


def test_grace_period_follows_the_slowest_peer_until_its_link_goes_down() -> None:
    grace = measured(100)
    measured(200, peer="c", grace=grace)
    assert 600 * MS == grace.ns
    grace.forget("c")
    assert 300 * MS == grace.ns


def test_only_the_first_response_to_a_request_is_measured() -> None:
    grace = measured(100)
    grace.answered("b", 5 * SECOND_NS)
    grace.answered("x", 5 * SECOND_NS)
    assert 300 * MS == grace.ns


# --- settled events


def test_event_counts_as_old_one_grace_period_after_it_was_first_sampled() -> None:
    mesh = Mesh("a")
    history = AppliedHistory(measured(20))  # a grace of 60 ms
    mesh.update("a", STOCK, increment())
    shard = mesh.shard("a", STOCK)
    history.look([shard], 0)
    assert not history.older_than_grace(shard, 59 * MS)
    assert shard.applied == history.older_than_grace(shard, 60 * MS)
    before = shard.applied.copy()
    mesh.update("a", STOCK, increment())
    history.look([shard], 100 * MS)
    assert before == history.older_than_grace(shard, 159 * MS)
    assert shard.applied == history.older_than_grace(shard, 160 * MS)


def test_busy_shard_has_old_events_and_keeps_few_samples() -> None:
    mesh = Mesh("a")
    history = AppliedHistory(measured(20))
    for at_ms in range(500):
        mesh.update("a", STOCK, increment())
        shard = mesh.shard("a", STOCK)
        if at_ms * MS >= history.next_ns:
            history.look([shard], at_ms * MS)
        [samples] = history._samples.values()
        assert len(samples) <= 4
        late = len(shard.applied) - len(history.older_than_grace(shard, at_ms * MS))
        assert at_ms < 100 or 60 <= late <= 90


# --- repair


def all_but(mesh: Mesh, source: str, lost: str) -> None:
    """Syncs a node and delivers its messages, except those to `lost`."""
    mesh[source].sync(now_ns=mesh.now_ns)
    for message in mesh.take_sent(source):
        if message.peer != lost:
            mesh.deliver(source, message)


def mesh_of_three() -> Mesh:
    """Returns three converged nodes whose links have been up for a while."""
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.update("a", LIST, add("first"))
    for _ in range(5):
        mesh.drain()
        mesh.advance(1)
    mesh.drain()
    return mesh


def sent_by_repair(mesh: Mesh) -> list[str]:
    """Delivers messages until the mesh is quiet, and returns their kinds."""
    seen: list[str] = []
    while True:
        before = len(seen)
        for name, node in mesh.nodes.items():
            node.sync(now_ns=mesh.now_ns)
            for message in mesh.take_sent(name):
                seen += kinds([message])
                mesh.deliver(name, message)
        if len(seen) == before:
            return seen


def test_push_in_flight_is_not_repaired() -> None:
    mesh = mesh_of_three()
    for turn in range(20):
        # Each round sees updates that two of the three nodes have, and updates that only one has.
        mesh.now_ns += SECOND_NS
        mesh.update("a", LIST, add(turn))
        mesh["a"].sync(now_ns=mesh.now_ns)
        for name in "bc":
            mesh[name].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
        mesh["a"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
        late = [message for message in mesh.take_sent("a") if kind_of(message) is messages.Kind.PUSH]
        assert "REPAIR" not in sent_by_repair(mesh)
        for message in late:
            mesh.deliver("a", message)
        assert "REPAIR" not in sent_by_repair(mesh)
    assert mesh.agree()


def test_lost_push_is_repaired_by_the_second_round_after_it() -> None:
    mesh = mesh_of_three()
    mesh.update("a", LIST, add("lost"))
    all_but(mesh, "a", "b")
    assert not mesh.agree()
    rounds = 0
    while not mesh.agree():
        rounds += 1
        mesh.advance(1)
        mesh.drain()
    assert rounds <= 2


def test_event_of_a_peer_is_requested_if_still_missing_after_the_grace_period() -> None:
    mesh = mesh_of_three()
    mesh.disconnect("a", "b")
    mesh.disconnect("a", "c")
    mesh.update("c", LIST, add("lost"))
    mesh["c"].sync(now_ns=mesh.now_ns)
    mesh.take_sent("c")
    mesh.now_ns += SECOND_NS
    mesh["b"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    assert ["DIGEST", "VECTORS"] == sent_by_repair(mesh)
    due_ns = mesh["b"].replica.next_deadline_ns()
    assert due_ns is not None
    assert SECOND_NS // 20 == due_ns - mesh.now_ns
    mesh.now_ns = due_ns
    mesh["b"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    assert ["REPAIR", "REPAIR"] == sent_by_repair(mesh)
    assert mesh.value("b", LIST) == mesh.value("c", LIST)


def test_missing_events_are_not_requested_from_a_disconnected_peer() -> None:
    mesh = mesh_of_three()
    mesh.update("c", LIST, add("lost"))
    all_but(mesh, "c", "b")
    mesh.now_ns += SECOND_NS
    mesh["b"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    sent_by_repair(mesh)
    mesh.disconnect("b", "a")
    mesh.disconnect("b", "c")
    mesh.advance(1)
    mesh["b"].sync(now_ns=mesh.now_ns)
    assert [] == mesh.take_sent("b")
