"""A text in which characters are replaced forever stays small, and its replicas stay equal."""

import random

import pytest

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.state import State
from crdtmesh.crdts.yjs import text, text_compaction
from crdtmesh.crdts.yjs.text import TEXT

FULL_BYTES = 256


@pytest.fixture
def small_limits(monkeypatch):
    for module in (text, text_compaction):
        monkeypatch.setattr(module, "FULL_BYTES", FULL_BYTES)
        monkeypatch.setattr(module, "MERGED_BYTES_MAX", 16 * FULL_BYTES)


def replicas(count):
    table = ReplicaTable()
    states = [State(TEXT, table, replica_id=bytes([number + 1]) * 16) for number in range(count)]
    mark = states[0].apply(Operation("create"))
    for state in states[1:]:
        state.join(mark)
    return states


def insert(state, index, characters):
    return state.apply(Operation("insert", (index, characters)))


def delete(state, index, count):
    return state.apply(Operation("delete", (index, count)))


def reloaded(state):
    """Returns the value that the stored updates give, without the writer's cached document."""
    fresh = State(TEXT, state.table, replica_id=b"z" * 16)
    fresh.join_encoded(state.encode())
    return fresh.value


@pytest.mark.slow
@pytest.mark.parametrize("line_length", [20_000, 200_000])
def test_rolling_text_of_long_lines_stays_near_its_size(line_length):
    (state,) = replicas(1)
    lines = [f"{number} ".ljust(line_length, ".") for number in range(24)]
    for line in lines:
        insert(state, len(state.value), line)
        if len(state.value) > 2 * line_length:
            delete(state, 0, line_length)
        assert len(state.encode()) < 5 * line_length
    assert "".join(lines[-2:]) == reloaded(state)


@pytest.mark.stand_in
@pytest.mark.usefixtures("small_limits")
@pytest.mark.slow
@pytest.mark.parametrize("is_deleted_by_another", [False, True])
def test_rolling_text_of_short_lines_stays_near_its_size(is_deleted_by_another):
    writer, other = replicas(2)
    deleter, reader = (other, writer) if is_deleted_by_another else (writer, other)
    lines = [f"{number} ä€😀".ljust(20, ".") for number in range(400)]
    for line in lines:
        other.join(insert(writer, len(writer.value), line))
        if len(writer.value) > 400:
            reader.join(delete(deleter, 0, 20))
    assert len(writer.encode()) < 4_000
    assert ["".join(lines[-20:])] * 3 == [writer.value, other.value, reloaded(writer)]


def test_updates_that_are_mostly_alive_are_not_sent_again():
    (state,) = replicas(1)
    for _ in range(8):
        delta = insert(state, len(state.value), "x" * 20_000)
        assert 1 == len(delta.store.live)
        assert 1 == len(delete(state, len(state.value) - 5_000, 5_000).store.live)


def test_updates_of_another_run_are_left_alone():
    earlier, later = replicas(2)
    written = insert(earlier, 0, "x" * 40_000)
    later.join(written)
    delete(later, 0, 40_000)
    for _ in range(3):
        insert(later, 0, "y" * 20_000)
        delete(later, 0, 20_000)
    assert written.store.live.keys() <= later.delta().store.live.keys()
    assert len(later.encode()) < 40_000 + 1_000 + 20_000


def random_history(seed):
    """Returns three replicas that have edited and merged at random, their deltas, and the value after each edit."""
    rng = random.Random(seed)
    states, values = replicas(3), []
    deltas = [states[0].delta()]
    for _ in range(250):
        state = rng.choice(states)
        index = rng.randint(0, len(state.value))
        if rng.random() < 0.5 or index == len(state.value):
            deltas.append(insert(state, index, "".join(rng.choices("ab ä😀", k=rng.choice([1, 9, 300])))))
        else:
            deltas.append(delete(state, index, rng.randint(1, min(400, len(state.value) - index))))
        if rng.random() < 0.3:
            rng.choice(states).join(rng.choice(states))
        values.append(state.value)
    return states, deltas, values


@pytest.mark.slow
@pytest.mark.stand_in
@pytest.mark.usefixtures("small_limits")
@pytest.mark.parametrize("seed", range(2))
def test_compaction_changes_no_value_in_any_order_of_delivery(seed, monkeypatch):
    (first, *others), deltas, values = random_history(seed)
    assert any(len(delta.store.live) > 1 for delta in deltas[1:])
    for other in others:
        first.join(other)
    late = State(TEXT, first.table, replica_id=b"y" * 16)
    for delta in random.Random(seed).sample(deltas, len(deltas)):
        late.join(delta)
    assert first.value == late.value == reloaded(first)

    monkeypatch.setattr(text, "compacted", lambda *_: None)
    assert random_history(seed)[2] == values
