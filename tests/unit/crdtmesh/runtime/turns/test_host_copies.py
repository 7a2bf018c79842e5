"""What a host is sent after other writers, and what the node copies for a turn."""

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import INTEGER_MAX, VALUE_DEPTH_MAX
from crdtmesh.replication.update import Update
from crdtmesh.sdk import ExactCounter, ORSet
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


def pair(type_name, keys="klmn"):
    """Returns two sites whose hosts both have a state with these keys."""
    a, b = Site("a", type_name), Site("b", type_name)
    mesh.link_voters(a.node, b.node)
    a.run(writing(*keys))
    sync(a, b)
    return a, b


def sync(a, b):
    mesh.deliver(a.node, b.node)
    a.check()
    b.check()


def last_change(site):
    (keys,) = site.received[-1].parts.objects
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


def test_change_within_a_document_sends_only_its_field():
    a, b = pair("JsonDocument")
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
