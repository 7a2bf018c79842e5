"""Large events, base snapshots and generations of an actor's history."""

import random

import pytest

from crdtmesh.common.call_metadata import INEXACT_BASE
from crdtmesh.common.levels import WRITE_LEVEL_METADATA
from crdtmesh.runtime.definition import FOLD_ACTION
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallExtra, CallFailure, TurnEffects
from crdtmesh.runtime.state.history.archiving import CHECK_MS_MIN
from crdtmesh.runtime.state.history.blocks import BLOCK, BLOCK_TYPE, PART_MARK
from crdtmesh.runtime.state.history.reading import base_snapshot_of, entries_of, events_after, tail_in
from crdtmesh.runtime.state.history.recording import EVENT_BYTES_MAX, BaseSnapshot, Emitted
from crdtmesh.runtime.state.history.tail import PART
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import one
from tests.unit.crdtmesh.runtime.mesh import TYPE_URL, definition
from tests.unit.crdtmesh.runtime.state.history.history_helpers import CART, CART_KEY, keeping, put

DAY_MS = 86_400_000


def pictures(count, size=EVENT_BYTES_MAX):
    rng = random.Random(count)
    return [rng.randbytes(size) for _ in range(count)]


def emitting(payloads):
    return TurnEffects(state=OpaqueState("t", b"x"), events=[Emitted("Picture", TYPE_URL, each) for each in payloads])


def emit(node, host, *payloads):
    call = node.call(CART, "add")
    host.answer([(one(host).number, TYPE_URL, b"", emitting(payloads))], [])
    return node.outcome(call)


def stored(node):
    found = []
    while page := events_after(node.replica, CART_KEY, len(found)).events:
        found += [event.payload for _, event in page]
    return found


@pytest.mark.slow
def test_largest_events_fill_a_block_and_are_truncated_without_leftovers():
    node, host = keeping()
    payloads = pictures(BLOCK + PART + 2)
    for start in range(0, len(payloads), 8):
        assert not isinstance(emit(node, host, *payloads[start : start + 8]), CallFailure)
    assert payloads == stored(node)
    assert set(node.replica.marked(BLOCK_TYPE, PART_MARK)) <= set(entries_of(node.replica, CART_KEY))
    for _ in range(4):
        node.advance(2 * CHECK_MS_MIN)
    left = [key for key in node.replica.marked(BLOCK_TYPE, PART_MARK) if node.replica.read(key) is not None]
    assert ([], 1) == (stored(node), len(left)), "only the part in the block of the truncation point remains"


@pytest.mark.slow
def test_actor_that_the_previous_layout_blocked_works_after_the_upgrade(monkeypatch):
    node, host = keeping(history_ms=DAY_MS)
    monkeypatch.setattr("crdtmesh.runtime.state.history.blocks.SHARED_BYTES_MAX", 1 << 40)  # 0.1.0 split no block
    written, payloads = [], pictures(BLOCK)
    for start in range(0, BLOCK, PART):
        if isinstance(emit(node, host, *payloads[start : start + PART]), CallFailure):
            break
        written = payloads[: start + PART]
    assert isinstance(emit(node, host, b"x"), CallFailure)
    monkeypatch.undo()
    for payload in pictures(2 * BLOCK, 10):
        assert not isinstance(emit(node, host, payload), CallFailure)
        written.append(payload)
    assert written == stored(node)


@pytest.mark.slow
def test_turns_with_megabytes_of_events_succeed_after_at_most_one_retry():
    node, host = keeping(history_ms=DAY_MS)
    payloads = pictures(70)
    assert not isinstance(emit(node, host, *payloads), CallFailure)
    assert not isinstance(emit(node, host, *payloads), CallFailure)
    node.advance(60_000)  # the actor is passivated, and its next activation has confirmed nothing
    assert ErrorCode.MAILBOX_FULL == emit(node, host, *payloads).code
    assert not isinstance(emit(node, host, *payloads), CallFailure)
    assert 3 * payloads == stored(node)


def test_actor_with_a_large_tail_runs_one_turn_at_a_time():
    node, host = keeping()
    emit(node, host, *pictures(8))
    for _ in range(3):
        node.call(CART, "add")
    assert 1 == len(host.take())


def with_applies_after(state):
    node, host = keeping(history_ms=0)
    node.call(CART, "add")
    host.answer([(one(host).number, TYPE_URL, b"", TurnEffects(state=OpaqueState("t", state)))], [])
    node.lose(host)
    host = node.connect(definition(CART, is_stateful=True, history_ms=DAY_MS, actions=frozenset({"add", FOLD_ACTION})))
    node.reply(put(node, host, 1, "ItemPut"))
    return base_snapshot_of(node.replica, CART_KEY, events_after(node.replica, CART_KEY, 0))


def test_state_from_before_the_first_event_becomes_the_base_snapshot():
    assert ("t", b"1000") == with_applies_after(b"1000")


def test_state_too_large_for_a_base_snapshot_is_marked_as_unknown():
    assert (INEXACT_BASE, b"") == with_applies_after(b"x" * 2_500_000)


def test_actor_that_is_deleted_and_called_at_once_has_a_new_generation():
    node, host = keeping()
    put(node, host, 1, "ItemPut")
    life = tail_in(node.replica, CART_KEY).life
    node.update(CART_KEY, "clear")
    put(node, host, 2, "ItemPut")
    assert life < tail_in(node.replica, CART_KEY).life


def test_event_with_an_early_timestamp_does_not_expire_the_recent_events_before_it():
    node, host = keeping(history_ms=60_000)
    put(node, host, 1, "old")
    node.wall_ms += 120_000
    put(node, host, 2, "recent")
    node.wall_ms -= DAY_MS
    put(node, host, 3, "stamped by a wrong clock")
    node.wall_ms += DAY_MS
    for _ in range(4):
        node.advance(CHECK_MS_MIN)
    assert [2, 3] == [place for place, _ in events_after(node.replica, CART_KEY, 0).events]


def test_actor_whose_state_expires_while_it_is_active_has_a_new_generation():
    node, host = keeping(history_ms=DAY_MS)
    emit(node, host, *[b"old"] * BLOCK)
    node.update(CART_KEY, "set", ["t", b"7", {}], ttl_ms=100)
    life = tail_in(node.replica, CART_KEY).life
    node.advance(200)
    emit(node, host, *[b"new"] * BLOCK)
    emit(node, host, b"new")
    assert [b"new"] * (BLOCK + 1) == stored(node)
    assert life < tail_in(node.replica, CART_KEY).life


def answer(node, host, effects, *, level):
    call = node.call(CART, "add", extra=CallExtra({WRITE_LEVEL_METADATA: level}, None))
    host.answer([(one(host).number, TYPE_URL, b"", effects)], [])
    return node.outcome(call)


def test_refused_write_does_not_count_as_confirmed():
    node, host = keeping(history_ms=DAY_MS)
    answer(node, host, emitting([b"1"]), level="local")
    too_large = emitting(pictures(2 * PART))._replace(state=OpaqueState("t", b"x" * 2_900_000))
    assert isinstance(answer(node, host, too_large, level="local"), CallFailure)
    answer(node, host, (), level="majority")  # confirms the first write
    for _ in range(2):
        answer(node, host, emitting([b"unconfirmed"] * PART), level="local")
    page = events_after(node.replica, CART_KEY, 0)
    assert (2 * PART + 1, 0) == (page.last, page.settled)


def test_snapshot_for_a_deleted_history_does_not_truncate_the_new_history():
    node, host = keeping(history_ms=60_000, actions=frozenset({"add", FOLD_ACTION}))
    emit(node, host, b"old", b"old", b"old")
    node.wall_ms += 120_000
    node.now_ns += CHECK_MS_MIN * 1_000_000
    node.call(CART, "add")
    running = one(host)
    node.update(CART_KEY, "clear")
    node.call(CART, "add")
    host.answer([(running.number, TYPE_URL, b"", emitting([b"last"]))], [])
    while turns := host.take():
        for turn in turns:
            folded = TurnEffects(beginning=BaseSnapshot(3, "t", b"folded"))
            host.answer(
                [(turn.number, TYPE_URL, b"", folded if turn.action == FOLD_ACTION else emitting([b"new"]))], []
            )
    page = events_after(node.replica, CART_KEY, 0)
    assert (0, [b"new"]) == (page.begin, [event.payload for _, event in page.events])


def test_late_snapshot_does_not_recreate_a_deleted_actor():
    node, host = keeping(history_ms=60_000, actions=frozenset({"add", FOLD_ACTION}))
    emit(node, host, b"old")
    node.wall_ms += 120_000
    node.now_ns += CHECK_MS_MIN * 1_000_000
    node.call(CART, "add")
    running = one(host)
    node.update(CART_KEY, "clear")
    host.answer([(running.number, TYPE_URL, b"", emitting([b"last"]))], [])
    deleted = node.replica.written(CART_KEY).version
    host.answer([(one(host).number, "", b"", TurnEffects(beginning=BaseSnapshot(1, "t", b"")))], [])
    assert deleted == node.replica.written(CART_KEY).version


def test_second_fold_of_the_same_events_does_not_replace_the_base_snapshot():
    # The host no longer finds the last expired event in the second fold, so it applies all later events too.
    node, host = keeping(history_ms=60_000, actions=frozenset({"add", FOLD_ACTION}))
    emit(node, host, b"old")
    node.wall_ms += 120_000
    node.call(CART, "add")
    node.call(CART, "add")
    for turn in host.take():
        node.now_ns += CHECK_MS_MIN * 1_000_000
        host.answer([(turn.number, TYPE_URL, b"", emitting([b"new"]))], [])
    for turn, state in zip(host.take(), (b"after event 1", b"after event 3"), strict=True):
        host.answer([(turn.number, "", b"", TurnEffects(beginning=BaseSnapshot(1, "t", state)))], [])
    assert ("t", b"after event 1") == base_snapshot_of(node.replica, CART_KEY, events_after(node.replica, CART_KEY, 0))
