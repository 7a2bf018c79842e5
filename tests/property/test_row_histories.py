"""Generated histories of one row at three replicas, whose deltas arrive in any order.

The checks know nothing of birth marks. A creation stores its number in the field `born`, and each value names its
write. In a rolling upgrade, each replica's gate latches at a drawn step.
"""

import random
from typing import NamedTuple

import pytest

from crdtmesh.crdts import ROW, Operation, ReplicaTable, State
from crdtmesh.crdts.core import values


class Write(NamedTuple):
    kind: str
    past: frozenset  # the writes that it follows, directly or not
    born: int  # the creation whose row its writer saw
    fields: tuple
    is_plain: bool  # it has the format of the previous release
    is_early: bool  # its writer had a later write without the creation or the deletion before it


def has_new_keys(delta):
    return any(values.decode(key).startswith("\0") for key in delta.store.keys)


def history(seed, *, is_upgrading):
    draw, table = random.Random(seed), ReplicaTable()
    states = [State(ROW, table, replica_id=bytes([number + 1]) * 16) for number in range(3)]
    writes, deltas, known = [], [], [set(), set(), set()]
    latches = [draw.randrange(6) * is_upgrading for _ in states]
    for number in range(draw.randint(3, 14)):
        at = draw.randrange(3)
        state, row = states[at], states[at].value
        kind = draw.choice(["edit", "edit", "overwrite", "delete"]) if row else "insert"
        names = tuple(draw.sample("abc", draw.randint(1, 2) + (kind == "insert")))
        fields = dict.fromkeys(names, number)
        operation = {
            "insert": Operation("insert", (fields | {"born": number},)),
            "edit": Operation("update", (fields,)),
            "overwrite": Operation("insert", (row | fields, None, "overwrite")),
            "delete": Operation("clear"),
        }[kind]
        is_plain = number < latches[at] and not has_new_keys(state.delta())
        state._mutation.new_format.is_allowed = number >= latches[at]
        deltas.append(state.apply(operation, now_ms=10**12 + 1_000 * number))
        assert has_new_keys(deltas[-1]) == (kind != "delete" and not is_plain)
        past = frozenset(known[at].union(*[writes[each].past for each in known[at]]))
        is_early = any(writes[each].kind in ("insert", "delete") for each in past - known[at])
        writes.append(Write(kind, past, row.get("born", number), names, is_plain, is_early))
        known[at].add(number)
        for _ in range(draw.choice([0, 0, 1, 2, 4])):
            to, which = draw.randrange(3), draw.randrange(len(deltas))
            if draw.random() < 0.4:  # anti-entropy
                states[to].join(states[which % 3].delta())
                known[to] |= known[which % 3]
            else:
                states[to].join(deltas[which])
                known[to].add(which)
    for state in states:
        for delta in draw.sample(deltas, len(deltas)):
            state.join(delta)
    return writes, states


def deleted_before(writes, numbers):
    return set().union(*[writes[number].past for number in numbers if writes[number].kind == "delete"])


def check(writes, states):
    row = states[0].value
    assert all(state.value == row for state in states), "replicas converge"
    deleted = deleted_before(writes, range(len(writes)))
    edits = {number: each for number, each in enumerate(writes) if each.kind in ("edit", "overwrite")}
    alive = [number for number, each in enumerate(writes) if each.kind == "insert" and number not in deleted]
    assert row or not alive, "a creation that nobody deleted stays"
    assert deleted or all(name in row for number in alive for name in writes[number].fields)
    assert row or not edits.keys() - deleted, "an edit beats a deletion"

    for number, edit in edits.items():
        # An edit of two merged creations makes both rows the later one's.
        is_adopted = any(number in later.past and later.born in deleted for later in edits.values())
        if edit.born in alive and number not in deleted and not is_adopted:
            assert all(row.get(name, -1) >= number for name in edit.fields), "an edit of a living row stays"

    if alive and not any(each.is_early for each in writes):
        before = set.intersection(*[deleted_before(writes, writes[new].past) for new in alive])
        has_returned = any(each.born in before and deleted_before(writes, each.past) for each in edits.values())
        if not has_returned and not any(writes[number].is_plain for number in before):
            assert all(writes[number].born not in before for number in row.values()), "a new row has no old value"

    assert len(states[0].delta().store.keys) <= 8, "the whole row, the marks, and two keys for each edited field"
    states[0].apply(Operation("clear"), now_ms=2 * 10**12)
    assert not states[0].delta().store.keys, "a deletion leaves nothing"


@pytest.mark.parametrize("is_upgrading", [False, True])
@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(500), marks=pytest.mark.slow), pytest.param(range(500, 20_000), marks=pytest.mark.long)],
)
def test_new_row_gets_nothing_of_a_deleted_one_and_no_other_edit_is_lost(seeds, is_upgrading):
    for seed in seeds:
        try:
            check(*history(seed, is_upgrading=is_upgrading))
        except AssertionError as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.parametrize("now_ms", [1, 10**12])
def test_stored_layout_is_permanent(now_ms):
    state = State(ROW, ReplicaTable(), replica_id=bytes(16))
    state.apply(Operation("insert", ({"a": 1, "b": 2},)), now_ms=now_ms)
    state.apply(Operation("update", ({"a": 3},)), now_ms=now_ms + 1)

    stored = {
        values.decode(key): [cell[2] for cell in cells.values()] for key, cells in state.delta().store.keys.items()
    }
    created = now_ms << 16
    layout = {"": {"a": 3, "b": 2}, "\0": None, "\0a": 3}
    assert {key: [values.encode((created, value))] for key, value in layout.items()} == stored
