"""State as Python users read it: opaque states are decoded, and changed sets and maps are returned in full."""

from __future__ import annotations

from crdtmesh.crdts import OR_SET, Operation, PlainValue, ReplicaTable, State
from crdtmesh.sdk.client.watch import MapChange, SetChange, WatchEvent, _Shown
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.sdk.entries.read_values import JsonState, WatchedSet, readable, with_changes
from crdtmesh.wire import payloads, values
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2


def test_an_opaque_json_state_reads_as_a_dict_with_its_tags() -> None:
    state = readable((*payloads.encode({"total": 5}), {"colour": "red"}))

    assert {"total": 5} == state
    assert isinstance(state, JsonState)
    assert {"colour": "red"} == state.tags
    assert {"@type": payloads.JSON_TYPE_URL, "value": {"total": 5}, "@tags": {"colour": "red"}} == plain_json(state)


def test_an_opaque_message_reads_as_itself_where_its_class_is_loaded() -> None:
    message = values_pb2.Data(text="milk")

    assert message == readable((*payloads.encode(message), {}))
    unknown: PlainValue = ("type.googleapis.com/shops.Unknown", b"x", {})
    assert unknown == readable(unknown)


def test_a_value_that_only_looks_like_an_opaque_state_stays() -> None:
    others: list[PlainValue] = [("a", b"b", {}), ("milk", "bread"), {"a": 1}, None]
    for value in others:
        assert value == readable(value)


def test_keys_of_maps_come_in_the_same_order_from_every_node() -> None:
    written = {f"key{number}": {"b": 1, "a": 2} for number in (3, 1, 2)}
    sent = values.value_from_plain("LWWMap", written).SerializeToString()
    _, read = values.plain_from_value(values_pb2.Value.FromString(sent))

    assert isinstance(read, dict)
    assert ["key1", "key2", "key3"] == list(read)
    assert ["a", "b"] == list(read["key1"])


def test_a_watched_set_has_the_order_of_the_set() -> None:
    state = State(OR_SET, ReplicaTable(), replica_id=bytes(16))
    for element in ("milk", 3, True, "a"):
        state.apply(Operation("add", (element,)))
    shown = WatchedSet(OR_SET.value(state.delta().store))
    for element in ("bread", 1):
        state.apply(Operation("add", (element,)))
    state.apply(Operation("remove", ("milk",)))

    assert state.value == shown.change(("bread", 1), ("milk",))


def test_a_map_after_a_change_has_its_keys_in_order() -> None:
    after = with_changes({"b": 1, "c": 2}, {"a": 0}, ["c"], {"b": (1, 5)})
    assert [("a", 0), ("b", 5)] == list(after.items())


def _event(kind: str, **fields: object) -> WatchEvent:
    return WatchEvent(kind=kind, system="s", key="k", type_name="t", **fields)


def test_a_changed_set_or_map_is_shown_whole_with_what_it_was() -> None:
    shown = _Shown()
    shown.complete(WatchEvent(kind="snapshot"))
    shown.complete(_event("present", value=("milk",)))

    changed = shown.complete(_event("changed", change=SetChange(added=("bread",))))
    assert (("milk",), ("milk", "bread")) == (changed.old_value, changed.value)
    changed = shown.complete(_event("changed", change=SetChange(removed=("milk",))))
    assert (("milk", "bread"), ("bread",)) == (changed.old_value, changed.value)

    shown.complete(_event("deleted", old_value=("bread",)))
    changed = shown.complete(_event("changed", change=MapChange(added={"milk": 3})))
    assert (None, {"milk": 3}) == (changed.old_value, changed.value)
    changed = shown.complete(_event("changed", change=MapChange(changed={"milk": (3, 4)})))
    assert ({"milk": 3}, {"milk": 4}) == (changed.old_value, changed.value)


def test_a_change_of_an_entry_that_an_earlier_watch_has_shown_has_no_value() -> None:
    changed = _Shown().complete(_event("changed", change=SetChange(added=("bread",))))
    assert (None, None) == (changed.old_value, changed.value)
