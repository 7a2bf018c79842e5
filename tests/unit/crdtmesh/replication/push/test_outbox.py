"""Updates of one key in a commit group are coalesced, and a receiver marks as applied only what it received."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication import messages
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.push.outbox import coalesce
from crdtmesh.replication.state.entries.events import EntryName, Event, KeyDelta
from crdtmesh.replication.state.shards.shard import Shard
from tests.unit.crdtmesh.replication.mesh import LIST, PRICE, STOCK, Mesh, add, increment, kind_of, remove

ONE_SHARD = ReplicationOptions(shards=1)


def connected() -> Mesh:
    mesh = Mesh("ab", options=ONE_SHARD)
    mesh.connect_all()
    mesh.drain()
    return mesh


def pushed(mesh: Mesh) -> list[Event]:
    """Syncs node `a`, delivers its only push, and returns that push's events."""
    mesh["a"].sync()
    (message,) = mesh.take_sent("a")
    mesh.deliver("a", message)
    table = mesh.shard("b", LIST).table
    push = messages.decode(messages.open_message(message.payload[1:]).body, table, messages.read_push)
    return [event for _, events in push.sections for event in events]


def test_increments_in_one_commit_group_are_coalesced() -> None:
    mesh = connected()
    for _ in range(64):
        mesh.update("a", STOCK, increment())
    (event,) = pushed(mesh)
    assert 64 == len(event.dots)
    assert [64, 64] == mesh.values(STOCK)
    assert 64 == len(mesh.shard("b", STOCK).applied)


def test_interleaved_updates_of_several_keys_are_coalesced_per_key() -> None:
    mesh = connected()
    for number in range(10):
        mesh.update("a", LIST, add(number))
        mesh.update("a", STOCK, increment())
        mesh.update("a", LIST, remove(number - 1), add(-number))
        mesh.update("a", PRICE, Operation("set", (number,)))
    events = pushed(mesh)
    assert 3 == len(events)
    shards = [mesh.shard(name, LIST) for name in "ab"]
    assert len(shards[0].applied) == sum(len(event.dots) for event in events) == len(shards[1].applied)
    assert [10, 10] == mesh.values(STOCK)
    assert [9, 9] == mesh.values(PRICE)
    assert mesh.value("a", LIST) == mesh.value("b", LIST)


def test_lost_coalesced_event_is_not_counted_as_applied() -> None:
    """The lost event's dots are interleaved with those of another key, and only that key's dots have arrived."""
    mesh = connected()
    for _ in range(3):
        mesh.update("a", STOCK, increment())
        mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    (message,) = mesh.take_sent("a")
    frame = messages.open_message(message.payload[1:])
    table = mesh.shard("a", LIST).table
    push = messages.decode(frame.body, table, messages.read_push)
    (number, (first, second)), *_ = push.sections
    half = messages.encode_push(table, push.clock, [(number, [second])])
    mesh["b"].replica.receive(
        message.payload[:1] + messages.header(frame.kind, frame.shards, frame.system) + half, "a", now_ns=0, wall_ms=0
    )
    shard = mesh.shard("b", LIST)
    assert shard.has_applied(second._replace(parts=_moved(second, shard)))
    assert not shard.has_applied(first._replace(parts=_moved(first, shard)))
    mesh.settle()
    assert [3, 3] == mesh.values(STOCK)


def _moved(event: Event, shard: Shard) -> tuple[KeyDelta, ...]:
    """Re-encodes an event's parts for another shard's replica table. Both tables start with the same replica id."""
    push = messages.encode_push(event.parts[0].delta.context.table, 0, [(0, [event])])
    ((_, (moved,)),) = messages.decode(push, shard.table, messages.read_push).sections
    return moved.parts


@pytest.mark.slow
def test_coalesced_events_survive_a_restart() -> None:
    mesh = connected()
    for number in range(20):
        mesh.update("a", LIST, add(number % 7))
        mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    before = mesh.digests("a"), len(mesh.shard("a", LIST).applied)
    mesh.restart("a")
    assert before == (mesh.digests("a"), len(mesh.shard("a", LIST).applied))


def test_updates_are_not_coalesced_across_a_change_of_replica_id() -> None:
    """Coalescing them used to produce a log row that a restart could not read."""
    mesh = connected()
    mesh.update("a", STOCK, increment())
    mesh["a"].replica.renew_replica_id(b"another one, 16b")
    mesh.update("a", STOCK, increment())
    mesh.drain()
    assert [2, 2] == mesh.values(STOCK)
    mesh.restart("a")
    assert 2 == mesh.value("a", STOCK)


def test_updates_are_not_coalesced_across_a_multi_key_event() -> None:
    shard = Shard("shop", HybridClock(bytes(16)))
    name, other = EntryName("one", "ORSet"), EntryName("two", "ORSet")
    data_type = registry.get("ORSet")

    def event(*names: EntryName) -> Event:
        first = shard.mutation.next
        parts = []
        for each in names:
            delta = data_type.mutate(data_type.bottom(), add(first), shard.mutation)
            assert delta is not None
            parts.append(KeyDelta(each, data_type, delta))
        return Event(first, shard.mutation.next - 1, tuple(parts))

    events = [event(name), event(name), event(name, other), event(name), event(other), event(name)]
    joined = coalesce(shard.table, events)
    assert [(1, 2), (3, 4), (5, 7), (6, 6)] == [(each.first & 0xFF, each.last & 0xFF) for each in joined]


def test_updates_are_not_coalesced_if_the_result_exceeds_a_frame() -> None:
    mesh = connected()
    for number in range(4):
        mesh.update("a", LIST, add(f"{number}" + "x" * 20_000))
    mesh["a"].sync()
    sent = mesh.take_sent("a")
    assert 4 == len(sent)
    for message in sent:
        mesh.deliver("a", message)
    assert mesh.value("a", LIST) == mesh.value("b", LIST)


def test_two_types_under_one_key_are_coalesced_separately() -> None:
    mesh = connected()
    for number in range(3):
        mesh.update("a", EntryKey("shop", "milk", "PNCounter"), increment())
        mesh.update("a", EntryKey("shop", "milk", "ORSet"), add(number))
    assert 2 == len(pushed(mesh))
    assert [3, 3] == mesh.values(EntryKey("shop", "milk", "PNCounter"))


@pytest.mark.stand_in
def test_event_larger_than_a_frame_is_encoded_once(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = connected()
    encoded: list[int] = []
    encode_push = messages.encode_push

    def counted(table: ReplicaTable, clock: int, sections: Sequence[messages.ShardEvents]) -> bytes:
        encoded.append(len(sections))
        return encode_push(table, clock, sections)

    monkeypatch.setattr(messages, "encode_push", counted)
    mesh.update("a", LIST, add("x" * 300_000))
    mesh["a"].sync()

    assert [1] == encoded


# --- batching of pushes in quick succession

MILLISECOND_S = 0.001


def gathering() -> Mesh:
    """Returns two idle nodes that hold back further pushes for 5 ms after sending one."""
    mesh = Mesh("ab", options=replace(ONE_SHARD, push_batch_ns=5_000_000))
    mesh.connect_all()
    mesh.enlist("a", "b")
    mesh.advance(1)
    mesh.drain()
    mesh.advance(MILLISECOND_S * 20)
    return mesh


def test_first_push_after_a_pause_is_immediate_and_later_pushes_are_batched() -> None:
    mesh = gathering()
    mesh.update("a", STOCK, increment())
    mesh.drain()
    assert [1, 1] == mesh.values(STOCK)
    for _ in range(2):
        mesh.advance(MILLISECOND_S)
        mesh.update("a", STOCK, increment())
        mesh.drain()
    assert [3, 1] == mesh.values(STOCK)
    due_ns = mesh["a"].replica.next_deadline_ns()
    assert due_ns is not None
    assert 3_000_000 == due_ns - mesh.now_ns
    mesh.advance((due_ns - mesh.now_ns) / 1e9)
    assert [messages.Kind.PUSH] == [kind_of(message) for _, message in mesh.drain()]
    assert [3, 3] == mesh.values(STOCK)


def test_any_tick_sends_the_batched_pushes_that_are_due() -> None:
    mesh = gathering()
    for _ in range(2):
        mesh.update("a", STOCK, increment())
        mesh.drain()
    assert [2, 1] == mesh.values(STOCK)
    mesh.advance(5 * MILLISECOND_S)
    mesh.drain()
    assert [2, 2] == mesh.values(STOCK)


def test_quorum_write_does_not_wait_for_push_batching() -> None:
    mesh = gathering()
    mesh.update("a", STOCK, increment())
    mesh.drain()
    mesh.acknowledge("a", STOCK, increment(), level="to(2)", ticket="both")
    mesh.drain()
    assert ["both"] == mesh["a"].committed
    assert [2, 2] == mesh.values(STOCK)


def test_stopping_node_does_not_batch_pushes() -> None:
    mesh = gathering()
    mesh.update("a", STOCK, increment())
    mesh.drain()
    mesh["a"].replica.retire()
    mesh.update("a", STOCK, increment())
    mesh.drain()
    assert [2, 2] == mesh.values(STOCK)


def test_large_batch_is_sent_immediately() -> None:
    mesh = gathering()
    mesh.update("a", STOCK, increment())
    mesh.drain()
    mesh.update("a", LIST, *(add(f"{number:04}" * 10) for number in range(2_000)))
    mesh.drain()
    assert 2_000 == len(mesh.value("b", LIST))
