"""Replication between several replicas: pushes, repair, and the rules that correctness depends on."""

from __future__ import annotations

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.base import WHOLE
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import (
    PAYLOAD_BYTES_MAX,
    PUSH_FRAME_BYTES,
    ReplicationOptions,
)
from crdtmesh.replication.outputs import CaughtUp, Changed, EntryKey, Persist, SendTo
from crdtmesh.replication.state.entries.events import EntryName, Event, KeyDelta
from crdtmesh.replication.state.shards.shard import Shard
from tests.unit.crdtmesh.replication.mesh import (
    LIST,
    PRICE,
    STOCK,
    Mesh,
    add,
    connected,
    increment,
    kind_of,
    payload_of,
    pushes,
    remove,
)


def kinds(messages: list[SendTo]) -> list[str]:
    return [kind_of(message).name for message in messages]


# --- pushes


def test_update_reaches_every_peer_in_one_push() -> None:
    mesh = connected("abc")
    mesh.update("a", STOCK, increment(3))
    sent = pushes(mesh, "a")
    assert ["b", "c"] == [message.peer for message in sent]
    for message in sent:
        mesh.deliver("a", message)
    assert [3, 3, 3] == mesh.values(STOCK)


def test_pushed_event_is_not_forwarded() -> None:
    mesh = connected("abc")
    mesh.update("a", STOCK, increment())
    for message in pushes(mesh, "a"):
        mesh.deliver("a", message)
    assert [] == pushes(mesh, "b")


def test_receiver_reports_which_elements_changed() -> None:
    mesh = connected("ab")
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    (changed,) = mesh["b"].of(Changed)
    assert (LIST, False, 1) == (changed.key, changed.local, changed.version)
    assert changed.touched is not WHOLE
    assert [b"\xa4milk"] == list(changed.touched)


def test_duplicate_event_changes_nothing_and_is_not_logged() -> None:
    mesh = connected("ab")
    mesh.update("a", STOCK, increment())
    (message,) = pushes(mesh, "a")
    mesh.deliver("a", message)
    mesh["b"].sync()
    rows = len(mesh["b"].disk.log)
    mesh.deliver("a", message)
    mesh["b"].sync()
    assert rows == len(mesh["b"].disk.log)
    assert 1 == len(mesh["b"].of(Changed))
    assert [] == mesh.alarms("b")


@pytest.mark.slow
def test_many_events_share_frames_below_the_limit() -> None:
    mesh = connected("ab")
    for number in range(9000):
        mesh.update("a", LIST, add(number))
    sent = pushes(mesh, "a")
    assert 2 <= len(sent) <= 6
    assert max(len(message.payload) for message in sent) <= PUSH_FRAME_BYTES + 1
    for message in sent:
        mesh.deliver("a", message)
    assert mesh.value("a", LIST) == mesh.value("b", LIST)


def test_event_above_the_payload_limit_is_fragmented() -> None:
    mesh = connected("ab")
    mesh.update("a", LIST, *(add(f"{number}" + "x" * 200_000) for number in range(5)))
    sent = pushes(mesh, "a")
    assert len(sent) >= 4
    assert max(len(message.payload) for message in sent) <= PAYLOAD_BYTES_MAX
    for message in sent:
        assert mesh.value("b", LIST) is None
        mesh.deliver("a", message)
    assert mesh.value("a", LIST) == mesh.value("b", LIST)


def test_full_queue_drops_pushes_and_the_peer_is_repaired() -> None:
    mesh = connected("ab", ReplicationOptions(outgoing_bytes_per_peer_max=200))
    for number in range(20):
        mesh.update("a", LIST, add("element" * 5 + str(number)))
        (group,) = (output for output in mesh["a"].replica.take_outgoing() if isinstance(output, Persist))
        mesh["a"].replica.persisted(group.seq, now_ns=0)
    mesh.drain()
    assert not mesh.agree()
    mesh.settle()
    assert mesh.value("a", LIST) == mesh.value("b", LIST)


def test_peer_whose_link_refused_a_push_is_asked_first() -> None:
    mesh = connected("abcdefgh")
    mesh.update("a", STOCK, increment())
    pushes(mesh, "a")
    mesh["a"].replica.refused("g", now_ns=mesh.now_ns)
    mesh.now_ns += 2 * 10**9
    mesh["a"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    (message,) = pushes(mesh, "a")
    assert ("g", True) == (message.peer, message.is_repair)


# --- repair


def test_equal_replicas_exchange_one_digest() -> None:
    mesh = connected("ab")
    mesh.update("a", STOCK, increment())
    mesh.drain()
    mesh.now_ns += 2 * 10**9
    mesh["a"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    (message,) = pushes(mesh, "a")
    assert ["DIGEST"] == kinds([message])
    assert len(message.payload) < 110
    mesh.deliver("a", message)
    assert [] == pushes(mesh, "b")


def test_new_link_is_repaired_both_ways_within_two_round_trips() -> None:
    mesh = Mesh("ab")
    for number in range(300):
        mesh.update("a", EntryKey("shop", f"a{number}", "ORSet"), add(number))
        mesh.update("b", EntryKey("shop", f"b{number}", "ORSet"), add(number))
    mesh.update("b", EntryKey("only-b", "x", "PNCounter"), increment())
    mesh["a"].sync()
    mesh["b"].sync()
    mesh.connect("a", "b")
    seen: list[list[str]] = []
    for source in ("a", "b", "a", "b"):
        sent = pushes(mesh, source)
        seen.append([kind for kind in kinds(sent) if kind != "ACK"])  # nothing here waits for one
        for message in sent:
            mesh.deliver(source, message)
    # One system has all 16 shards to repair, and the other system has one.
    assert [["DIGEST"], ["VECTORS", "VECTORS"], ["REPAIR"] * 17, ["REPAIR"] * 17] == seen
    assert mesh.agree()
    assert [] == pushes(mesh, "a")


def test_repair_sends_the_differing_entries_and_no_others() -> None:
    mesh = connected("ab")
    keys = [EntryKey("shop", f"k{number}", "ORSet") for number in range(500)]
    for key in keys:
        mesh.update("a", key, add("an element of some length"))
    mesh.drain()
    mesh.disconnect("a", "b")
    for key in keys[:5]:
        mesh.update("a", key, add("another"))
    mesh["a"].sync()
    mesh.take_sent("a")
    mesh["b"].events.clear()
    mesh.connect("a", "b")
    sizes = []
    for source in ("a", "b", "a"):
        for message in pushes(mesh, source):
            sizes.append(len(message.payload))
            mesh.deliver(source, message)
    assert {key.key for key in keys[:5]} == {change.key.key for change in _changes(mesh, "b")}
    assert mesh.agree()
    assert sum(sizes) < 800


def test_duplicate_repair_from_another_peer_is_not_joined_again(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = connected("ab")
    mesh.update("a", LIST, add("bread"))
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    mesh.connect("a", "b")
    for source in ("a", "b"):
        for message in pushes(mesh, source):
            mesh.deliver(source, message)
    (repair,) = pushes(mesh, "a")
    mesh.deliver("a", repair)
    monkeypatch.setattr(Shard, "apply_states", None)
    mesh.deliver("a", repair)
    assert mesh.agree()


def _changes(mesh: Mesh, name: str) -> list[Changed]:
    mesh[name].flush()
    return mesh[name].of(Changed)


def test_large_repair_comes_in_chunks_that_are_acknowledged() -> None:
    mesh = Mesh("ab")
    for number in range(60):
        mesh.update("a", EntryKey("shop", f"k{number}", "ORSet"), add("x" * 60_000 + str(number)))
    mesh["a"].sync()
    mesh.connect("a", "b")
    largest = 0
    for _ in range(40):
        for source in "ab":
            for message in pushes(mesh, source):
                largest = max(largest, len(message.payload))
                mesh.deliver(source, message)
    assert mesh.agree()
    assert largest <= PAYLOAD_BYTES_MAX


def test_chunk_is_valid_on_its_own_when_the_rest_is_lost() -> None:
    """A chunk with some of the keys must not carry the context of all keys."""
    mesh = Mesh("ab")
    for number in range(60):
        mesh.update("a", EntryKey("shop", f"k{number:02}", "ORSet"), add("x" * 60_000), add("y"))
    mesh["a"].sync()
    mesh.connect("a", "b")
    for source in ("a", "b"):
        for message in pushes(mesh, source):
            mesh.deliver(source, message)
    first, *_lost = pushes(mesh, "a")
    mesh.deliver("a", first)
    arrived = list(mesh["b"].replica.entries("shop"))
    assert 0 < len(arrived) < 60
    mesh.settle()
    assert 60 == len(list(mesh["b"].replica.entries("shop")))


def test_event_that_is_known_but_not_applied_is_still_repaired() -> None:
    """The protocol's minimal example: x1 is replaced by x2, which is replaced by x3, and the second delta is lost.

    B's context is complete without that delta, and its store holds x3 and x1. Only the applied set shows the gap.
    """
    mesh = connected("ab")
    mesh.push_whole("a")
    for price in (1, 2, 3):
        mesh.update("a", PRICE, Operation("set", (price,)))
        mesh["a"].sync()
    first, _second, third = mesh.take_sent("a")
    for message in (third, first):
        mesh.deliver("a", message)
    shard = mesh.shard("b", PRICE)
    entry = shard.entries.find(("price", "LWWRegister"))
    assert entry is not None
    assert 2 == len(entry.store)
    assert 3 == len(shard.known)
    assert 2 == len(shard.applied)
    mesh.settle()
    assert 1 == len(entry.store)
    assert 3 == len(shard.applied)


def test_repair_does_not_claim_what_its_sender_knows_but_never_applied() -> None:
    mesh = Mesh("abc")
    mesh.connect("a", "b")
    mesh.drain()
    mesh.push_whole("a")
    for price in (1, 2, 3):
        mesh.update("a", PRICE, Operation("set", (price,)))
        mesh["a"].sync()
    first, _second, third = mesh.take_sent("a")
    for message in (first, third):
        mesh.deliver("a", message)
    mesh.disconnect("a", "b")
    mesh.connect("b", "c")
    mesh.drain()
    shard = mesh.shard("c", PRICE)
    assert (3, 2) == (len(shard.known), len(shard.applied))
    mesh.connect("a", "c")
    mesh.settle()
    assert 3 == len(shard.applied)


def test_repair_drops_elements_that_were_superseded_long_ago() -> None:
    """Both sides have applied the superseded dot, so only the repair's `base` covers it."""
    mesh = connected("ab")
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh.update("a", LIST, remove("milk"))
    mesh["a"].sync()
    mesh.connect("a", "b")
    mesh.settle()
    assert [None, None] == mesh.values(LIST)


def test_repair_does_not_remove_what_its_sender_has_not_seen() -> None:
    mesh = Mesh("ab")
    mesh.update("a", LIST, add("milk"))
    mesh.update("b", LIST, add("milk"), add("eggs"))
    mesh.connect_all()
    mesh.settle()
    assert [("eggs", "milk")] * 2 == mesh.values(LIST)


def test_repair_that_builds_on_an_earlier_run_of_the_receiver_is_refused() -> None:
    mesh = connected("ab")
    mesh.update("a", STOCK, increment())
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    mesh.connect("a", "b")
    for source in ("a", "b"):
        for message in pushes(mesh, source):
            mesh.deliver(source, message)
    (repair,) = pushes(mesh, "a")
    mesh.restart("b", keep_disk=False)
    mesh.connect("a", "b")
    mesh.deliver("a", repair)
    mesh["b"].flush()
    assert ["stale_repair"] == mesh.rejections("b")
    assert mesh.value("b", STOCK) is None
    mesh.settle()
    assert [2, 2] == mesh.values(STOCK)


def test_node_restarted_without_its_disk_is_repaired() -> None:
    mesh = connected("abc")
    for name in "abc":
        mesh.update(name, LIST, add(name))
    mesh.drain()
    mesh.restart("b", keep_disk=False)
    mesh.connect("b", "a")
    mesh.connect("b", "c")
    mesh.settle()
    assert [("a", "b", "c")] * 3 == mesh.values(LIST)
    mesh.update("b", LIST, remove("b"))
    mesh.settle()
    assert [("a", "c")] * 3 == mesh.values(LIST)


@pytest.mark.slow
def test_replica_at_its_session_limit_ignores_further_vectors() -> None:
    mesh = Mesh("abcde", options=ReplicationOptions(repair_sessions_max=2))
    for number in range(60):
        mesh.update("a", EntryKey("shop", f"k{number}", "ORSet"), add("x" * 60_000))
    mesh["a"].sync()
    for peer in "bcde":
        mesh.connect("a", peer)
    for message in pushes(mesh, "a"):
        mesh.deliver("a", message)
    for peer in "bcde":
        for message in pushes(mesh, peer):
            mesh.deliver(peer, message)
    assert {"b", "c"} == {message.peer for message in pushes(mesh, "a")}
    mesh.settle()


# --- events of several keys


ONE = EntryKey("shop", "{both}one", "ORSet")
TWO = EntryKey("shop", "{both}two", "ORSet")


def both(mesh: Mesh, name: str, elements: tuple[str, str] = ("left", "right")) -> bytes:
    """Returns a push from a new replica, with one event that adds an element to each of two sets."""
    shard = Shard("shop", HybridClock(mesh.rng.randbytes(16)))
    parts = []
    first = shard.mutation.next
    for key, element in zip((ONE, TWO), elements, strict=True):
        delta = registry.get("ORSet").mutate(registry.get("ORSet").bottom(), add(element), shard.mutation)
        assert delta is not None
        parts.append(KeyDelta(EntryName(key.key, "ORSet"), registry.get("ORSet"), delta))
    event = Event(first, shard.mutation.next - 1, tuple(parts))
    return payload_of(shard.table, ONE, event)


@pytest.mark.slow
def test_event_of_several_keys_is_repaired_in_one_message() -> None:
    mesh = Mesh("abx")
    mesh.connect("a", "x")
    mesh["a"].replica.receive(both(mesh, "x"), "x", now_ns=0, wall_ms=mesh.wall_ms)
    # Put enough data between the two keys that they would normally be in different chunks.
    for number in range(30):
        mesh.update("a", EntryKey("shop", f"big{number}", "ORSet"), add("x" * 60_000))
    mesh["a"].sync()
    mesh.take_sent("a")
    mesh.connect("a", "b")
    for _ in range(40):
        for source in "ab":
            for message in pushes(mesh, source):
                if message.peer != "x":
                    mesh.deliver(source, message)
                has_one, has_two = (mesh.value("b", key) is not None for key in (ONE, TWO))
                assert has_one == has_two
    assert ("left",) == mesh.value("b", ONE)
    # An event that arrived by repair is also forwarded as one event.
    assert 1 == len(mesh.shard("b", ONE).spans)


def test_event_of_several_keys_survives_a_restart_as_one() -> None:
    mesh = Mesh("ax", options=ReplicationOptions(checkpoint_log_rows=1))
    mesh.connect("a", "x")
    mesh["a"].replica.receive(both(mesh, "x"), "x", now_ns=0, wall_ms=mesh.wall_ms)
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    mesh.restart("a")
    assert ("right",) == mesh.value("a", TWO)
    assert len(mesh.shard("a", ONE).spans) >= 1


# --- catching up


def test_late_joiner_is_caught_up_only_after_it_has_the_events_of_its_peers() -> None:
    mesh = Mesh("ab")
    mesh.update("a", STOCK, increment(3))
    mesh["a"].sync()
    mesh.connect_all()
    mesh["b"].flush()
    assert [] == mesh["b"].of(CaughtUp)

    mesh.settle()
    mesh.advance()
    mesh.drain()

    assert ["shop"] == [event.system for event in mesh["b"].of(CaughtUp)]
    assert 3 == mesh.value("b", STOCK)


def test_catching_up_is_reported_once() -> None:
    mesh = connected("ab")
    for _ in range(3):
        mesh.update("a", STOCK, increment())
        mesh.settle()
        mesh.advance()
        mesh.drain()

    assert 1 == len(mesh["b"].of(CaughtUp))
