"""Every data type has an operation mix and a specification, which accepts valid and rejects invalid values."""

import random
from collections.abc import Mapping, Sequence

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.state import State
from crdtmesh.replication.outputs import EntryKey, EventRun
from simulations.checks.operations import operations_of
from simulations.checks.specifications import SPECIFICATIONS
from simulations.clients.history import Call
from simulations.clients.mixes import LOOKALIKES, MIXES, Drawing

A, B, C, D = (name * 16 for name in (b"a", b"b", b"c", b"d"))


def op(replica: bytes, number: int, *operations: tuple[object, ...], sees: Mapping[bytes, int] | None = None) -> Call:
    return Call(
        number=0,
        client=0,
        node="n1",
        key=EntryKey("shop", "k", "T"),
        operations=tuple(Operation(str(name), tuple(rest)) for name, *rest in operations),
        is_update=True,
        invoked_ns=0,
        event=EventRun(replica, number, number + len(operations) - 1, 0),
        visible={(0, replica_id): ((1, last),) for replica_id, last in (sees or {}).items()},
    )


def problem(name: str, value: PlainValue, *calls: Call, lost: Sequence[Call] = ()) -> str:
    return SPECIFICATIONS[name](operations_of(calls, lambda call: call not in lost), value)


def test_every_registered_type_has_a_workload_and_a_specification() -> None:
    assert set(registry.names()) == set(MIXES) == set(SPECIFICATIONS)


@pytest.mark.sampled(2)
@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(MIXES))
def test_specification_matches_the_type_for_a_single_writer(name: str) -> None:
    rng = random.Random(name)
    state = State(registry.get(name), ReplicaTable(), replica_id=A)
    calls: list[Call] = []
    number = 1
    for step in range(200):
        operation = MIXES[name](Drawing(rng, (*LOOKALIKES, "e0"), str(step)))
        if name == "BoundedCounter" and operation.name != "increment":
            continue  # without rights, the operation is rejected
        if state.apply(operation, now_ms=step) is None:
            continue
        call = op(A, number, (operation.name, *operation.arguments), sees={A: number - 1} if number > 1 else {})
        calls.append(call)
        number += 1
        assert problem(name, state.value, *calls) == ""


def test_reset_of_a_running_sum_spares_what_it_has_not_seen() -> None:
    first, reset = op(A, 1, ("increment", 5)), op(B, 1, ("reset",), sees={A: 1})
    second = op(A, 2, ("increment", 2), sees={A: 1})
    assert problem("PNCounter", 7, first, reset, second) == ""
    after = op(A, 2, ("increment", 2), sees={A: 1, B: 1})
    assert problem("PNCounter", 2, first, reset, after) == ""
    assert problem("PNCounter", 7, first, reset, after)


def test_reset_spares_a_sum_that_was_gone_already_when_it_was_made() -> None:
    first, reset = op(A, 1, ("increment", 6)), op(B, 1, ("reset",), sees={A: 1})
    again = op(C, 1, ("reset",), sees={A: 1, B: 1})
    # The second reset precedes the first, so it removed nothing from this replica, whose sum still applies.
    moved = op(A, 2, ("decrement", 8), sees={A: 1, C: 1})
    assert problem("PNCounter", -2, first, reset, again, moved) == ""
    assert problem("PNCounter", -8, first, reset, again, moved)
    informed = op(A, 2, ("decrement", 8), sees={A: 1, B: 1, C: 1})
    assert problem("PNCounter", -8, first, reset, again, informed) == ""


def test_element_is_back_when_what_removed_it_is_lost_though_others_had_seen_that() -> None:
    first, removal = op(A, 1, ("add", "x")), op(B, 1, ("remove", "x"), sees={A: 1})
    second = op(C, 1, ("add", "x"), sees={A: 1, B: 1})
    last = op(D, 1, ("remove", "x"), sees={A: 1, B: 1, C: 1})
    calls = first, removal, second, last
    assert problem("ORSet", (), *calls) == "" != problem("ORSet", ("x",), *calls)
    assert problem("ORSet", ("x",), *calls, lost=[removal]) == "" != problem("ORSet", (), *calls, lost=[removal])


def test_acknowledged_removal_without_an_event_keeps_away_all_that_it_saw() -> None:
    first, removal = op(A, 1, ("add", "x")), op(B, 1, ("remove", "x"), sees={A: 1})
    found_nothing = op(C, 1, ("remove", "x"), sees={A: 1, B: 1})
    found_nothing.event = None
    assert problem("ORSet", (), first, removal, found_nothing, lost=[removal]) == ""
    assert problem("ORSet", ("x",), first, removal, found_nothing, lost=[removal])


def test_removals_win_in_one_set_and_additions_in_the_other() -> None:
    calls = op(A, 1, ("add", "x")), op(B, 1, ("remove", "x"))
    assert problem("ORSet", ("x",), *calls) == "" != problem("ORSet", (), *calls)
    assert problem("RWSet", (), *calls) == "" != problem("RWSet", ("x",), *calls)


def test_first_writer_keeps_its_register_and_the_last_one_gets_the_other() -> None:
    calls = op(A, 1, ("set", "x")), op(B, 1, ("set", "y"), sees={A: 1})
    assert problem("FWWRegister", "x", *calls) == "" != problem("FWWRegister", "y", *calls)
    assert problem("LWWRegister", "y", *calls) == "" != problem("LWWRegister", "x", *calls)
    assert problem("MVRegister", ("y",), *calls) == "" != problem("MVRegister", ("x", "y"), *calls)


def test_removed_key_loses_what_the_removal_saw_and_no_more() -> None:
    calls = (
        op(A, 1, ("update", "k", "PNCounter", "increment", 5)),
        op(B, 1, ("remove", "k"), sees={A: 1}),
        op(A, 2, ("update", "k", "ORSet", "add", "x"), sees={A: 1}),
    )
    assert problem("ORMap", {"k": {"ORSet": ("x",)}}, *calls) == ""
    assert problem("ORMap", {"k": {"ORSet": ("x",), "PNCounter": 5}}, *calls)


def write(field: str) -> tuple[object, ...]:
    return "insert", {field: 1}, None, "overwrite"


def test_edit_that_races_with_a_deletion_is_dropped_only_by_another_creation() -> None:
    created, deletion = op(A, 1, write("a")), op(A, 2, ("clear",), sees={A: 1})
    edit, other_edit = op(B, 1, write("b"), sees={A: 1}), op(C, 1, write("c"), sees={A: 1})
    assert "" == problem("Row", {"a": 1, "b": 1, "c": 1}, created, deletion, edit, other_edit)
    assert problem("Row", {"a": 1, "c": 1}, created, deletion, edit, other_edit)
    again = op(A, 3, write("d"), sees={A: 2})
    assert "" == problem("Row", {"d": 1}, created, deletion, edit, again)
    assert problem("Row", {"a": 1, "b": 1}, created, deletion, edit, again)


def row_history_problem(seed: int) -> str:
    """Three replicas write and delete a row, and get each other's deltas in any order."""
    rng, table = random.Random(seed), ReplicaTable()
    states = {name: State(registry.get("Row"), table, replica_id=name) for name in (A, B, C)}
    calls, deltas, applied = [], [], {name: [] for name in states}
    for step in range(1, 15):
        name = rng.choice(list(states))
        for call, delta in zip(calls, deltas, strict=True):
            if call not in applied[name] and rng.random() < 0.4:
                states[name].join(delta)
                applied[name].append(call)
        kind, *arguments = ("clear",) if rng.random() < 0.3 else write(f"field {step}")
        if delta := states[name].apply(Operation(kind, tuple(arguments)), now_ms=step):
            call = op(name, step, (kind, *arguments))
            call.order = step
            for event in (each.event for each in applied[name]):
                key = (0, event.replica_id)
                call.visible[key] = (*call.visible.get(key, ()), (event.first, event.last))
            calls.append(call)
            deltas.append(delta)
            applied[name].append(call)
    for delta in deltas:
        states[A].join(delta)
    return problem("Row", states[A].value, *calls)


@pytest.mark.slow
def test_specification_of_rows_accepts_concurrent_histories() -> None:
    assert [] == [(seed, found) for seed in range(150) if (found := row_history_problem(seed))]
