"""An actor's history: events are first embedded in its state and then archived, each with its sequence number."""

import json
import random
import zlib
from dataclasses import replace

import pytest

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.runtime.definition import FOLD_ACTION
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.history import blocks, reading
from crdtmesh.runtime.state.history.archiving import CHECK_MS_MIN
from crdtmesh.runtime.state.history.blocks import (
    BLOCK,
    beginnings_key,
    block_key,
    open_key,
    packed,
    unpacked,
)
from crdtmesh.runtime.state.history.events import Event
from crdtmesh.runtime.state.history.reading import base_snapshot_of, events_after, last_event_before, tail_in
from crdtmesh.runtime.state.history.recording import EVENT_BYTES_MAX, UPDATED, BaseSnapshot, Emitted
from crdtmesh.runtime.state.history.tail import PART, Tail
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.wire import payloads
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import one
from tests.unit.crdtmesh.runtime.mesh import MS_NS, SYSTEM, TYPE_URL, Node, definition
from tests.unit.crdtmesh.runtime.state.history.history_helpers import CART, CART_KEY, keeping, put


def open_parts(entry: EntryView | None) -> dict[int, bytes]:
    """Returns the archived events that do not fill a block yet, as a dict from part number to `PART` encoded events."""
    return {number: blocks.part_of(kept) for number, kept in blocks.numbered(entry).items()}


def names(node: Node, after: int = 0, most: int = BLOCK) -> list[tuple[int, str]]:
    """Returns the events after a sequence number."""
    return [(place, event.name) for place, event in events_after(node.replica, CART_KEY, after, most=most).events]


def test_emitted_events_are_recorded_with_sequence_numbers() -> None:
    node, host = keeping()
    put(node, host, 1, "ItemPut", "Discounted")
    put(node, host, 2, "ItemPut")
    assert [(1, "ItemPut"), (2, "Discounted"), (3, "ItemPut")] == names(node)
    assert [(3, "ItemPut")] == names(node, after=2)


def test_call_is_recorded_if_the_action_emits_no_events() -> None:
    node, host = keeping()
    put(node, host, 7)
    ((place, event),) = events_after(node.replica, CART_KEY, 0).events
    assert (1, Event(node.wall_ms, "\0", "add", "", TYPE_URL, b"7")) == (place, event)


def test_a_call_that_changes_nothing_is_no_event() -> None:
    node, host = keeping()
    put(node, host, 7)
    put(node, host, 7)
    assert [(1, "")] == names(node)


@pytest.mark.sampled(4)
@pytest.mark.slow
@pytest.mark.parametrize("count", [PART - 1, PART, PART + 1, 3 * PART + 5, BLOCK, BLOCK + 1, 2 * BLOCK + 3 * PART])
def test_events_are_read_from_blocks_parts_and_the_tail(count: int) -> None:
    node, host = keeping()
    for number in range(1, count + 1):
        put(node, host, number, str(number))
    for after in {0, 1, PART, count // 2, count - 1, count}:
        found = names(node, after=after, most=2 * count)
        assert [(place, str(place)) for place in range(after + 1, count + 1)] == found
    assert PART + 1 > len(events_after(node.replica, CART_KEY, tail_in(node.replica, CART_KEY).first - 1).events)


@pytest.mark.slow
def test_full_block_replaces_its_parts() -> None:
    node, host = keeping()
    for number in range(BLOCK + PART + 2):
        put(node, host, number, "ItemPut")
    life = tail_in(node.replica, CART_KEY).life
    assert node.replica.read(block_key(CART_KEY, life, 0)) is not None
    assert {BLOCK // PART} == set(open_parts(node.replica.read(open_key(CART_KEY, life))))


def test_events_stay_in_the_value_until_a_majority_has_confirmed_it() -> None:
    node, host = keeping()
    for number in range(PART - 1):
        put(node, host, number, "ItemPut")
    node.is_disk_held = True
    for number in range(2):
        put(node, host, -number, "ItemPut")
    assert 1 == tail_in(node.replica, CART_KEY).first
    node.sync()
    put(node, host, 7, "ItemPut")
    tail = tail_in(node.replica, CART_KEY)
    assert (PART + 1, {0}) == (tail.first, set(open_parts(node.replica.read(open_key(CART_KEY, tail.life)))))


def test_a_refused_turn_leaves_no_event() -> None:
    node, host = keeping()
    call = node.call(CART, "fail")
    host.run()
    assert ErrorCode.HANDLER_ERROR == node.failure(call).code
    assert [] == names(node)


@pytest.mark.slow
def test_expired_events_are_truncated() -> None:
    node, host = keeping()
    for number in range(BLOCK + PART + 3):
        put(node, host, number, str(number + 1))
    node.advance(CHECK_MS_MIN + 1)
    for number in range(4):
        put(node, host, -number, "new")
    page = events_after(node.replica, CART_KEY, 0)
    assert BLOCK + PART + 3 == page.begin
    assert [(page.begin + 1 + number, "new") for number in range(4)] == names(node)
    assert [] == beside(node), "no entry of the truncated events remains"
    for number in range(2 * BLOCK):
        put(node, host, number, "later")
    assert 4 + 2 * BLOCK == len(names(node, most=3 * BLOCK))


def test_host_computes_a_base_snapshot_before_events_are_truncated() -> None:
    node, host = keeping(actions=frozenset({"add", FOLD_ACTION}))
    for number in range(3):
        put(node, host, number, "old")
    node.wall_ms += CHECK_MS_MIN + 1
    node.now_ns += (CHECK_MS_MIN + 1) * MS_NS
    put(node, host, 7, "new")
    turn = one(host)
    assert FOLD_ACTION == turn.action
    host.answer([(turn.number, "", b"", TurnEffects(beginning=BaseSnapshot(3, "t", b"folded")))], [])
    assert [4] == [place for place, _ in names(node, after=3)]
    put(node, host, 8, "new")
    page = events_after(node.replica, CART_KEY, 0)
    assert (3, [(4, "new"), (5, "new")]) == (page.begin, names(node))
    assert ("t", b"folded") == base_snapshot_of(node.replica, CART_KEY, page)


def test_client_cannot_truncate_a_history() -> None:
    node, host = keeping()
    put(node, host, 1, "ItemPut")
    node.call(CART, "add")
    did = TurnEffects(state=OpaqueState("t", b"x"), beginning=BaseSnapshot(1, "t", b""))
    host.answer([(one(host).number, TYPE_URL, b"", did)], [])
    put(node, host, 2, "ItemPut")
    assert 0 == events_after(node.replica, CART_KEY, 0).begin


def beside(node: Node) -> list[str]:
    """Returns the entries that hold the archived events of the cart."""
    life = tail_in(node.replica, CART_KEY).life
    keys = [open_key(CART_KEY, life), beginnings_key(CART_KEY, life), *(block_key(CART_KEY, life, n) for n in range(4))]
    found = [node.replica.read(key) for key in keys]
    return [each.key.key for each in found if each is not None and each.value()]


def test_oversized_event_is_refused() -> None:
    node, host = keeping()
    call = node.call(CART, "add")
    did = TurnEffects(
        state=OpaqueState("t", b"x"), events=[Emitted("Picture", TYPE_URL, b"x" * EVENT_BYTES_MAX + b"x")]
    )
    host.answer([(one(host).number, TYPE_URL, b"", did)], [])
    assert ErrorCode.INVALID_OPERATION == node.failure(call).code
    assert node.replica.read(CART_KEY) is None


def test_call_with_a_large_argument_is_recorded_without_the_argument() -> None:
    node, host = keeping()
    node.call(CART, "add", b"x" * EVENT_BYTES_MAX + b"x")
    host.answer([(one(host).number, TYPE_URL, b"", TurnEffects(state=OpaqueState("t", b"x")))], [])
    ((_, event),) = events_after(node.replica, CART_KEY, 0).events
    assert ("add", "", b"") == (event.action, event.type_url, event.payload)


def test_direct_state_update_is_recorded_in_the_history() -> None:
    node, host = keeping()
    put(node, host, 1, "ItemPut")
    call = node.update(CART_KEY, "set", ["t", b"7", {}])
    assert node.outcome(call) is not None
    put(node, host, 2, "ItemPut")
    events = events_after(node.replica, CART_KEY, 0).events
    assert [(1, "add"), (2, UPDATED), (3, "add")] == [(place, event.action) for place, event in events]


@pytest.mark.slow
@pytest.mark.parametrize("count", [100, 10 * BLOCK])
def test_histories_take_little_more_than_their_lines_compressed(count: int) -> None:
    """Uses shuffled carts with `count` events each."""
    rng, at_ms, size = random.Random(1), 1_700_000_000_000, 0
    items = ["".join(rng.choices("abcdefghijklmnopqrstuvwxyz", k=rng.randint(4, 10))) for _ in range(2_000)]
    carts = rng.choices(items, k=10_000 // count) * count
    rng.shuffle(carts)
    lines: list[str] = []
    histories: dict[str, list[Event]] = {}
    for cart in carts:
        at_ms += rng.randint(0, 2_000)
        said, events = {"item": rng.choice(items)}, histories.setdefault(cart, [])
        events.append(Event(at_ms, "local", "put", "ItemPut", *payloads.encode(said)))
        line = {"cart": cart, "place": len(events), "at": at_ms, "caller": "local", "name": "ItemPut", "value": said}
        lines.append(json.dumps(line))
    for events in histories.values():
        tail = Tail(life=1).followed_by(events)
        moved = blocks.archive_changes(CART_KEY, tail, None, tail.full_parts(tail.last))
        size += len(tail.without(tail.last).encoded())
        written = [operation.arguments[-1] for _, operations in moved for operation in operations]
        size += sum(len(each) for each in written if isinstance(each, bytes))
    assert size < 1.3 * len(zlib.compress("\n".join(lines).encode()))


def test_a_block_reads_as_it_was_written() -> None:
    events = [Event(7 * number, "local", "put", "Put", "t", b"%d" % number) for number in range(BLOCK)]
    parts = Tail().followed_by(events).parts
    assert events == unpacked(packed(b"".join(parts)))
    assert unpacked(packed(parts[0][1:])) == []


@pytest.mark.slow
def test_search_by_time_checks_both_ends_of_the_history_first(monkeypatch: pytest.MonkeyPatch) -> None:
    node, host = keeping(history_ms=0)
    for number in range(BLOCK + 3 * PART + 3):
        node.wall_ms += 1
        put(node, host, number, "Put")
    times = [event.at_ms for _, event in events_after(node.replica, CART_KEY, 0, most=2 * BLOCK).events]
    sought = (0, 1, PART, BLOCK - 1, BLOCK, BLOCK + PART + 1, len(times) - 1)
    assert list(sought) == [last_event_before(node.replica, CART_KEY, times[place]) for place in sought]
    assert len(times) == last_event_before(node.replica, CART_KEY, times[-1] + 1)
    looks: list[int] = []

    def behind(replica: Replica, state: EntryKey, tail: Tail, place: int, most: int) -> list[Event]:
        looks.append(place)
        return look(replica, state, tail, place, most)

    look = reading._read_after
    monkeypatch.setattr(reading, "_read_after", behind)
    last_event_before(node.replica, CART_KEY, times[0])
    assert [len(times) - 1, 0] == looks


def test_parts_that_earlier_builds_have_written_are_read() -> None:
    node, host = keeping()
    for number in range(PART + 3):
        put(node, host, number, str(number + 1))
    life, found = tail_in(node.replica, CART_KEY).life, names(node)
    events = [event for _, event in events_after(node.replica, CART_KEY, 0, most=PART).events]
    whole = b"".join([event.encoded() for event in events])
    node.update(open_key(CART_KEY, life), "put", "0", whole)
    assert {0: whole} == open_parts(node.replica.read(open_key(CART_KEY, life)))
    assert found == names(node)


@pytest.mark.slow
@pytest.mark.parametrize("actions", [{"add"}, {"add", FOLD_ACTION}], ids=["calls", "folded"])
def test_events_of_an_idle_actor_expire(actions: set[str]) -> None:
    node, host = keeping(actions=frozenset(actions))
    for number in range(BLOCK + PART + 3):
        put(node, host, number, "old")
    assert beside(node)
    state = node.value(CART_KEY)
    for _ in range(8):
        node.advance(2 * CHECK_MS_MIN)
        for turn in host.take():
            assert FOLD_ACTION == turn.action
            folded = BaseSnapshot(BLOCK + PART + 3, "t", b"folded")
            host.answer([(turn.number, "", b"", TurnEffects(beginning=folded))], [])
    page = events_after(node.replica, CART_KEY, 0)
    assert (BLOCK + PART + 3, []) == (page.begin, page.events)
    assert [beginnings_key(CART_KEY, page.life).key] * (FOLD_ACTION in actions) == beside(node)
    assert state == node.value(CART_KEY)


@pytest.mark.parametrize("actions", [{"add"}, {"add", FOLD_ACTION}], ids=["calls", "folded"])
def test_events_of_a_passivated_actor_expire(actions: set[str]) -> None:
    hour_ms = 3_600_000
    node, host = keeping(actions=frozenset(actions), history_ms=2 * hour_ms)
    put(node, host, 0, "old")
    node.advance(hour_ms)
    assert 0 == node.runtime.reports.active
    node.advance(2 * hour_ms)
    for turn in host.take():
        host.answer([(turn.number, "", b"", TurnEffects(beginning=BaseSnapshot(1, "t", b"folded")))], [])
    assert [] == names(node)
    assert (FOLD_ACTION in actions) == bool(node.runtime.reports.active)


def test_expiry_runs_neither_init_nor_the_timers_of_a_stopped_actor() -> None:
    hour_ms = 3_600_000
    node, host = keeping(actions=frozenset({"add", FOLD_ACTION}), history_ms=2 * hour_ms)
    put(node, host, 0, "old")
    declared = node.runtime.instances.described(CART)
    node.lose(host)
    host = node.connect(replace(declared, actions=declared.actions | {"init"}, timers=(("add", 100),)))
    node.advance(3 * hour_ms)
    (fold,) = host.take()
    host.answer([(fold.number, "", b"", TurnEffects(beginning=BaseSnapshot(1, "t", b"folded")))], [])
    node.advance(150)
    assert [] == names(node)
    assert [] == host.take()

    node.call(CART, "add")
    turns = host.take()
    assert ["init", "add"] == [turn.action for turn in turns]
    host.answer([(turn.number, "", b"", ()) for turn in turns], [])
    node.advance(150)
    assert ["add"] == [turn.action for turn in host.take()]


@pytest.mark.slow
def test_blocks_are_removed_with_their_expired_state() -> None:
    node, host = keeping(history_ms=3_600_000)
    for number in range(BLOCK + PART + 3):
        put(node, host, number, "old")
    kept = [EntryKey(SYSTEM, key, type_name) for key in beside(node) for type_name in ("LWWMap", "FWWRegister")]
    assert any(node.replica.read(key) for key in kept)
    other = EntryKey(SYSTEM, "list", "ORSet")
    node.update(CART_KEY, "set", ["t", b"7", {}], ttl_ms=1_000)
    node.update(other, "add", "milk", ttl_ms=1_000)
    for _ in range(3):
        node.advance(10_000)
    assert node.replica.read(CART_KEY) is node.replica.read(other) is None
    assert not any(node.replica.read(key) for key in kept)


def test_events_of_an_idle_actor_expire_if_a_later_release_has_added_the_history() -> None:
    node, host = keeping(history_ms=0)
    node.lose(host)
    host = node.connect(definition(CART, is_stateful=True, history_ms=1_000))
    put(node, host, 0, "old")
    for _ in range(4):
        node.advance(2 * CHECK_MS_MIN)
    assert 1 == events_after(node.replica, CART_KEY, 0).begin
