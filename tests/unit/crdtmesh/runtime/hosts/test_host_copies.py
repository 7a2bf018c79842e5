"""What a host is sent after other writers, and what the node copies for a turn."""

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import INTEGER_MAX, VALUE_DEPTH_MAX
from crdtmesh.crdts.json.json_changes import LISTS_MAX
from crdtmesh.crdts.parts import DocumentEdit, ListSplice
from crdtmesh.replication.update import Update
from crdtmesh.sdk import ExactCounter, JsonDocument, ORSet
from crdtmesh.sdk.host.copies.state_changes import decode_change
from tests.property.host_copies import Site
from tests.unit.crdtmesh.runtime import mesh

WRITES = {
    "ORSet": lambda state, key: state.add(key),
    "TwoPhaseSet": lambda state, key: state.add(key),
    "LWWMap": lambda state, key: state.put(key, 1),
    "PNCounterMap": lambda state, key: state.increment(key),
    "ORMap": lambda state, key: state[key, ExactCounter].increment(),
    "JsonDocument": lambda state, key: state.update({key: {"cents": 1}}),
}


def writing(*keys):
    return lambda state: [WRITES[state.type_name](state, key) for key in keys]


def pair(type_name, keys="klmn", **abilities):
    """Returns two sites whose hosts both have a state with these keys."""
    a, b = Site("a", type_name, **abilities), Site("b", type_name, **abilities)
    mesh.link_voters(a.node, b.node)
    a.run(writing(*keys))
    sync(a, b)
    return a, b


def sync(a, b):
    mesh.deliver(a.node, b.node)
    a.check()
    b.check()


def last_change(site):
    change = decode_change(site.received[-1])
    (keys,) = change.edits or change.objects
    return list(keys.path), sorted(keys.changed), list(keys.removed)


def test_changed_keys_take_the_order_of_a_whole_state():
    a, b = pair("LWWMap")
    b.run(lambda state: [state.put("aa", 2), state.remove("l")])
    sync(a, b)

    assert ([], ["aa"], ["l"]) == last_change(a)
    assert ["aa", "k", "m", "n"] == list(a.state)


def test_two_changes_in_one_push_are_not_taken_for_a_gap():
    a, b = pair("LWWMap")
    for key in "xy":  # an operation id keeps the two events from being joined
        update = Update(b.key, [Operation("put", (key, 1))], operation_id=key)
        b.node.replica.apply(update, wall_ms=b.node.wall_ms)
    sync(a, b)

    assert ([], ["x", "y"], []) == last_change(a)


@pytest.mark.parametrize("applies_edits", [True, False])
def test_change_within_a_document_sends_only_its_field(applies_edits):
    a, b = pair("JsonDocument", applies_edits=applies_edits)
    b.run(lambda state: state["k"].update({"stock": 5}))
    sync(a, b)

    assert (["k"], ["stock"], []) == last_change(a)


def test_object_that_survived_by_a_concurrent_write_leaves_the_copy_when_emptied():
    a, b = pair("JsonDocument")
    a.run(lambda state: state.pop("k"))
    b.run(lambda state: state["k"].update({"stock": 5}))
    sync(a, b)
    a.run(lambda state: state["k"].pop("stock"))
    a.check()

    assert ([], [], ["k"]) == last_change(a)


def pair_with_list(items, **abilities):
    """Returns two sites with a list. The first has had a change of it, so its node knows the order in its host."""
    a, b = pair("JsonDocument", **abilities)
    b.run(lambda state: state.update({"lines": items[:-1]}))
    sync(a, b)
    b.run(lambda state: state["lines"].append(items[-1]))
    sync(a, b)
    return a, b


def last_edits(site):
    return list(decode_change(site.received[-1]).edits)


@pytest.mark.parametrize(
    ("change", "splices"),
    [
        (lambda lines: lines.append("x"), [(40, 0, ["x"])]),
        (lambda lines: [lines.insert(30, "y"), lines.insert(1, "x")], [(1, 0, ["x"]), (31, 0, ["y"])]),
        (lambda lines: [lines.pop(5), lines.pop(5), lines.pop()], [(5, 2, []), (37, 1, [])]),
        (lambda lines: lines.__setitem__(7, "x"), [(7, 1, ["x"])]),
        (lambda lines: lines.move(2, 20), [(2, 1, []), (20, 0, [2])]),
    ],
    ids=["append", "distant inserts", "deletions", "replacement", "move"],
)
def test_change_of_a_list_sends_only_its_changed_elements(change, splices):
    a, b = pair_with_list(list(range(40)))
    b.run(lambda state: change(state["lines"]))
    sync(a, b)

    assert [DocumentEdit(("lines",), {}, [], splices)] == last_edits(a)


def test_indices_follow_the_hosts_own_concurrent_changes():
    a, b = pair_with_list([{"cents": number} for number in range(20)])
    a.call()
    b.run(lambda state: state["lines"][10].update({"cents": 99}))
    mesh.deliver(a.node, b.node)
    a.answer(lambda state: state["lines"].pop(0))
    a.check()

    assert [DocumentEdit(("lines", 9), {"cents": 99}, [], [])] == last_edits(a)


def test_list_within_an_element_is_not_sent_whole():
    a, b = pair_with_list([{"cards": list(range(40))}, {"cards": []}])
    for card in "xy":
        b.run(lambda state, card=card: state["lines"][0]["cards"].insert(3, card))
        sync(a, b)

    assert [DocumentEdit(("lines", 0, "cards"), {}, [], [(3, 0, ["y"])])] == last_edits(a)


@pytest.mark.slow
def test_outer_list_stays_known_while_more_inner_lists_change_than_are_remembered():
    a, b = pair_with_list([{"cards": list(range(32))} for _ in range(LISTS_MAX + 2)])
    b.run(lambda state: [line["cards"].append("x") for line in state["lines"]])
    sync(a, b)
    b.run(lambda state: state["lines"].pop())
    sync(a, b)

    assert [DocumentEdit(("lines",), {}, [], [(LISTS_MAX + 1, 1, [])])] == last_edits(a)


def test_host_that_does_not_apply_edits_gets_the_whole_list():
    a, b = pair_with_list(list(range(40)), applies_edits=False)
    b.run(lambda state: [state["lines"].pop(0) for _ in range(30)])
    sync(a, b)

    assert ([], ["lines"], []) == last_change(a)


@pytest.mark.parametrize(
    "edit",
    [
        DocumentEdit(("lines",), {}, [], [ListSplice(2, 1, [])]),
        DocumentEdit(("absent",), {}, [], [ListSplice(0, 0, [1])]),
        DocumentEdit(("lines", 2), {"cents": 1}, [], []),
        DocumentEdit(("absent", 0), {"cents": 1}, [], []),
    ],
)
def test_edit_that_does_not_fit_the_copy_is_refused(edit):
    with pytest.raises(ValueError, match="expected a list"):
        JsonDocument({"lines": [1, 2]}).apply_edits([edit])


def test_removal_within_a_nested_map_resends_only_its_key():
    a, _ = pair("ORMap")
    a.run(lambda state: state["cart", ORSet].add("milk"))
    a.run(lambda state: state["cart", ORSet].remove("milk"))
    a.check()

    assert ([], [], ["cart"]) == last_change(a)


def test_part_carries_a_count_beyond_64_bits():
    a, b = pair("PNCounterMap")
    for site in (a, b):
        site.run(lambda state: state.increment("x", INTEGER_MAX))
    sync(a, b)

    assert ([], ["x"], []) == last_change(a)
    assert 2 * INTEGER_MAX == a.state["x"]


def test_part_carries_a_value_of_the_greatest_depth():
    value = 1
    for _ in range(VALUE_DEPTH_MAX):
        value = {"in": value}
    a, b = pair("LWWMap")
    b.run(lambda state: state.put("x", value))
    sync(a, b)

    assert ([], ["x"], []) == last_change(a)


@pytest.mark.stand_in
@pytest.mark.parametrize("type_name", WRITES)
def test_turns_beside_another_writer_copy_the_state_only_once(type_name, monkeypatch):
    a, b = pair(type_name, [f"key-{number}" for number in range(100)])
    data_type, copied = type(registry.get(type_name)), []
    copy = data_type.copy

    def counted_copy(self, store):
        if self.count_parts(store) >= 100:
            copied.append(store)
        return copy(self, store)

    monkeypatch.setattr(data_type, "copy", counted_copy)
    for number in range(3):
        a.call()
        b.run(writing(f"theirs-{number}"))
        mesh.deliver(a.node, b.node)
        a.answer(writing(f"first-{number}", f"second-{number}"))
    sync(a, b)

    assert 1 == len(copied)
    assert 109 == len(a.state)
