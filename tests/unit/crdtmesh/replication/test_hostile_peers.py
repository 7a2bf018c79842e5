"""Invalid messages from peers, and two nodes with one replica id, are counted and reported and change no state."""

from __future__ import annotations

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicaIdLost
from crdtmesh.replication.options import (
    MESSAGE_BYTES_MAX,
    PAYLOAD_BYTES_MAX,
)
from crdtmesh.replication.outputs import ReplicaIdNeeded, SendTo
from crdtmesh.replication.push.fragments import WHOLE as WHOLE_MESSAGE
from crdtmesh.replication.state.entries.events import EntryName, Event, KeyDelta
from tests.unit.crdtmesh.replication.mesh import (
    PRICE,
    STOCK,
    Mesh,
    connected,
    increment,
    payload_of,
    pushes,
)


@pytest.mark.parametrize(
    ("payload", "reason"),
    [
        (b"", "malformed_part"),
        (b"\x07", "malformed_part"),
        (WHOLE_MESSAGE, "undecodable"),
        (WHOLE_MESSAGE + b"\x63\x00", "undecodable"),
        (WHOLE_MESSAGE + b"\x11\x0f\xff", "undecodable"),
        (WHOLE_MESSAGE + b"\x11\x0f\x02\xff\xff", "undecodable"),
        (WHOLE_MESSAGE + b"\x11\x0f\x04shop\x01\xc4\x11" + bytes(17), "undecodable"),
        (WHOLE_MESSAGE + b"\x11\x0f\x04shop\x01\xc4\x10" + bytes(16) + b"\x00\x01", "undecodable"),
        (WHOLE_MESSAGE + b"\x14\x0f\x04shop" + b"\xff" * 100, "undecodable"),
        (WHOLE_MESSAGE + b"\x11\x07\x04shop\x01\xc4\x00\x00\x00", "shard_count"),
        (WHOLE_MESSAGE + b"\x11\x0f\x04shop\x01\xc4\x00\x00\x01\x10\x00", "undecodable"),
    ],
)
def test_hostile_payload_is_rejected_and_leaves_no_trace(payload: bytes, reason: str) -> None:
    mesh = connected("ab")
    mesh.update("a", STOCK, increment())
    mesh.drain()
    before = mesh["b"].replica.summary(), mesh.digests("b")
    mesh.deliver("a", SendTo("b", payload))
    mesh["b"].flush()
    assert [reason] == mesh.rejections("b")
    assert before == (mesh["b"].replica.summary(), mesh.digests("b"))
    assert [] == mesh["b"].unsynced


def test_event_that_claims_dots_outside_its_deltas_is_rejected() -> None:
    mesh = connected("ab")
    table = ReplicaTable()
    dot = table.intern(bytes(range(16))) << 44 | 1
    event = Event(
        dot,
        dot + 5,
        (KeyDelta(EntryName("stock", "PNCounter"), registry.get("PNCounter"), Delta({}, CausalContext(table, [dot]))),),
    )
    mesh.deliver("a", SendTo("b", payload_of(table, STOCK, event)))
    mesh["b"].flush()
    assert ["undecodable"] == mesh.rejections("b")


def test_payload_of_a_peer_without_a_link_is_rejected() -> None:
    mesh = connected("ab")
    mesh["a"].replica.receive(WHOLE_MESSAGE, "z", now_ns=0, wall_ms=0)
    mesh["a"].flush()
    assert ["unknown_peer"] == mesh.rejections("a")


def doubled(mesh: Mesh) -> Mesh:
    """Returns a second mesh with the same seed, so that its node `a` has the same replica id."""
    twin = Mesh(mesh.nodes)
    twin.connect_all()
    twin.drain()
    return twin


def test_event_with_our_replica_id_that_we_never_issued_raises_an_alarm_and_stops_updates() -> None:
    mesh = connected("ab")
    twin = doubled(mesh)
    twin.update("a", STOCK, increment(5))
    (message,) = pushes(twin, "a")
    mesh["a"].replica.receive(message.payload, "b", now_ns=0, wall_ms=mesh.wall_ms)
    mesh["a"].flush()
    assert ["identity_doubled"] == mesh.alarms("a")
    assert [ReplicaIdNeeded()] == mesh["a"].of(ReplicaIdNeeded)
    with pytest.raises(ReplicaIdLost):
        mesh.update("a", STOCK, increment())
    mesh["a"].replica.renew_replica_id(mesh.rng.randbytes(16))
    mesh.update("a", STOCK, increment())
    mesh.settle()
    assert [6, 6] == mesh.values(STOCK)


def test_one_event_with_two_contents_raises_the_alarm_at_the_receiver() -> None:
    mesh = connected("ab")
    twin = doubled(mesh)
    mesh.update("a", STOCK, increment(5))
    twin.update("a", STOCK, increment(7))
    for each in (mesh, twin, mesh, twin):
        each["a"].sync()
        for message in each.take_sent("a"):
            mesh["b"].replica.receive(message.payload, "a", now_ns=0, wall_ms=mesh.wall_ms)
    mesh["b"].flush()
    assert ["event_forged"] == mesh.alarms("b")
    assert 5 == mesh.value("b", STOCK)


def test_clock_far_ahead_is_reported_once_and_does_not_drag_ours() -> None:
    mesh = connected("ab")
    mesh.update("b", PRICE, Operation("set", (1,)))
    mesh.drain()
    for price in (2, 3):
        mesh["a"].replica.update(PRICE, [Operation("set", (price,))], ticket=None, wall_ms=mesh.wall_ms + 3_600_000)
        mesh["a"].sync()
        for message in mesh.take_sent("a"):
            mesh.deliver("a", message)
    mesh["b"].flush()
    assert ["clock_drift"] == mesh.alarms("b")
    assert {"a"} == mesh["b"].replica.drifting, "status names the peer while its clock is ahead"
    assert 3 == mesh.value("b", PRICE)
    # The poisoned key stays writable, and the damage does not spread to other keys.
    mesh.update("b", PRICE, Operation("set", (4,)))
    mesh.drain()
    assert [4, 4] == mesh.values(PRICE)
    assert mesh["b"].replica._systems.clock.time >> 16 < mesh.wall_ms + 60_000
    mesh["b"].replica.tick(now_ns=0, wall_ms=mesh.wall_ms + 3_600_000)
    assert set() == mesh["b"].replica.drifting, "the warning ends when this clock catches up, without a write"


def test_payload_limit_is_below_the_message_limit() -> None:
    assert PAYLOAD_BYTES_MAX < MESSAGE_BYTES_MAX
