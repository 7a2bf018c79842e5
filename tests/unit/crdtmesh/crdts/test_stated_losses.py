"""Concurrent writes that a type's own rule hides. The manual states each rule, and its advice avoids the loss."""

import pytest
from pycrdt import Doc, Map, Text

from crdtmesh.crdts import Operation, ReplicaTable, State, registry


def replicas(name):
    table = ReplicaTable()
    return [State(registry.get(name), table, replica_id=bytes([n]) * 16) for n in (1, 2)]


def apply(state, name, *arguments):
    state.apply(Operation(name, arguments))


def meet(a, b):
    a.join(b)
    b.join(a)
    return a.value


def opened(update):
    doc = Doc({"body": Text(), "days": Map()})
    doc.apply_update(update)
    return doc


def test_one_of_two_shared_types_under_a_key_wins_and_a_root_keeps_both_texts():
    a, b = replicas("YDocument")
    for state, word in ((a, "milk "), (b, "eggs ")):
        apply(state, "merge", Doc({"days": Map({"monday": Text(word)}), "body": Text(word)}).get_update())
    doc = opened(meet(a, b))
    assert str(doc["days"]["monday"]) in {"milk ", "eggs "}
    assert ["eggs", "milk"] == sorted(str(doc["body"]).split())


@pytest.mark.parametrize(("reads_again", "expected"), [(False, ""), (True, "milk")])
def test_change_of_a_deleted_document_shows_only_if_its_client_has_read_again(reads_again, expected):
    state, _ = replicas("YDocument")
    doc = Doc({"body": Text("old")})
    apply(state, "merge", doc.get_update())
    apply(state, "clear")
    doc = opened(state.value) if reads_again else doc
    before = doc.get_state()
    doc["body"].insert(0, "milk")
    apply(state, "merge", doc.get_update(before))
    assert expected == str(opened(state.value)["body"])


@pytest.mark.parametrize(("kind", "expected"), [("UWMap", ["eggs"]), ("ORMap", ["eggs", "milk"])])
def test_restored_removal_hides_a_later_add_only_in_an_update_wins_map(kind, expected):
    a, b = replicas(kind)
    apply(a, "update", "k", "RWSet", "remove", "milk")
    meet(a, b)
    apply(a, "remove", "k")
    apply(a, "update", "k", "RWSet", "add", "milk")
    apply(b, "update", "k", "RWSet", "add", "eggs")
    assert expected == sorted(meet(a, b)["k"]["RWSet"])


@pytest.mark.parametrize(("kind", "expected"), [("RWMap", []), ("ORMap", ["k"])])
def test_key_that_two_replicas_remove_and_rewrite_is_gone_only_in_a_remove_wins_map(kind, expected):
    a, b = replicas(kind)
    for state, word in ((a, "milk"), (b, "eggs")):
        apply(state, "remove", "k")
        apply(state, "update", "k", "ORSet", "add", word)
    assert expected == list(meet(a, b))
