"""No insertion is lost if an edit reaches a third replica before the beginning of its text does."""

import pytest

from crdtmesh.crdts import TEXT, Operation, ReplicaTable, State


def replicas():
    table = ReplicaTable()
    return [State(TEXT, table, replica_id=bytes([n]) * 16) for n in (1, 2, 3)]


def apply(state, name, *arguments):
    return state.apply(Operation(name, arguments))


def merged(*states):
    for each in states[1:]:
        states[0].join(each)
    return states[0].value


def first_insert(is_in_order):
    """C sees no text yet, and its first insert must not remove B's edit."""
    a, b, c = replicas()
    b.join(begun := apply(a, "insert", 0, "list "))
    edit = apply(b, "insert", 5, "milk ")
    for delta in (begun, edit) if is_in_order else (edit,):
        c.join(delta)
    apply(c, "insert", 0, "eggs ")
    return merged(a, b, c)


def merge_of_updates(is_in_order):
    """C still types in the replaced text. When it merges its updates, it must not drop B's edit of the new one."""
    a, b, c = replicas()
    c.join(apply(a, "set", "old "))
    b.join(begun := apply(a, "set", "new "))
    edit = apply(b, "insert", 4, "milk ")
    for delta in (begun, edit) if is_in_order else (edit,):
        c.join(delta)
    for _ in range(40):
        apply(c, "insert", 0, "x")
    return merged(a, b, c)


def insert_after_a_clear(is_in_order):
    """C's clear has seen only B's first word. A's deletion of that word must not hit what B writes after the clear."""
    a, b, c = replicas()
    b.join(begun := apply(a, "insert", 0, "list "))
    edit = apply(b, "insert", 5, "oats")
    for delta in (begun, edit) if is_in_order else (edit,):
        c.join(delta)
    a.join(edit)
    apply(a, "delete", 5, 4)
    b.join(apply(c, "clear"))
    apply(b, "insert", 0, "milk")
    return merged(a, b, c)


@pytest.mark.parametrize("is_in_order", [True, False])
@pytest.mark.parametrize("history", [first_insert, merge_of_updates, insert_after_a_clear])
def test_insertion_survives_in_any_order_of_arrival(history, is_in_order):
    assert "milk" in history(is_in_order)
