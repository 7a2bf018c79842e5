"""What the statements of Python's collections record and refuse on `ctx.state`."""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import MutableMapping, MutableSequence, MutableSet
from typing import Any, assert_type

import pytest

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation, InvalidValue
from crdtmesh.crdts.json.json_document import JSON_DOCUMENT
from crdtmesh.crdts.state import State
from crdtmesh.replication.options import OPERATIONS_PER_UPDATE_MAX
from crdtmesh.sdk import (
    Context,
    GSet,
    JsonDocument,
    JsonList,
    LWWMap,
    ORMap,
    ORMultiMap,
    ORSet,
    PNCounterMap,
    RWSet,
)
from crdtmesh.wire import payloads


def document() -> JsonDocument:
    return JsonDocument({"l": [3, 1, 2], "o": {"l": [[1]], "n": 1}, "rows": [{"n": 1}, {"n": 1}, {"n": 0}]})


def run(statement: str, state: Any) -> list[tuple[Any, ...]]:
    exec(compile(statement, "handler.py", "exec"), {"s": state, "copy": copy, "ORSet": ORSet})
    return [(operation.name, *operation.arguments) for operation in state.pending]


@pytest.mark.parametrize(
    ("state", "statement", "operations"),
    [
        (ORSet("ab"), "s |= {'a'}", [("add", "a")]),
        (ORSet("ab"), "s &= {'a'}", [("remove", "b")]),
        (RWSet("a"), "s -= {'z'}", [("remove", "z")]),
        (RWSet("a"), "s.clear()", [("remove", "a")]),
        (LWWMap({"a": 1, "b": 2}), "s |= {'a': 1}", [("put", "a", 1)]),
        (LWWMap(), "s.update(entries={'a': 1})", [("put", "a", 1)]),
        (LWWMap(), "s.update(entries=1)", [("put", "entries", 1)]),
        (ORMap(), "s['k', ORSet] |= {1}", [("update", "k", "ORSet", "add", 1)]),
        (document(), "s.update(fields={'n': 1})", [("update", (), {"n": 1})]),
        (document(), "s['o'] |= {'n': 1}", [("update", ("o",), {"n": 1})]),
        (document(), "s['l'] += [4]", [("extend", ("l",), (4,))]),
        (document(), "s['l'].sort()", [("move", ("l",), 0, 2)]),
        (document(), "s['rows'].sort(key=lambda row: row['n'])", [("move", ("rows",), 2, 0)]),
        (document(), "s['l'][:] = [3, True, 2]", [("insert", ("l",), 1, True), ("delete", ("l", 2))]),
        (document(), "s['rows'][:] = s['rows'][::2]", [("delete", ("rows", 1))]),
        (document(), "s['rows'][:] = s['rows'].copy()", []),
        (document(), "s['l'] = s['l']; s['o']['l'][0] = s['o']['l'][0]; s.update(l=s['l'])", []),
        (document(), "s['m'] = s['l']", [("set", ("m",), (3, 1, 2))]),
        (document(), "s['l'] = [7]", [("set", ("l",), (7,))]),
        (document(), "s['o'] = s['o']; s.update(o=s['o']); s['rows'][0] = s['rows'][0]", []),
        (document(), "s.set(s.copy())", [("update", ("o",), {"n": 1})]),
        (document(), "copy.copy(s['l']).append(4); copy.copy(s['o'])['l'].clear()", []),
        (document(), "s['l'] = s['l'] + [4]", [("insert", ("l",), 3, 4)]),
        (document(), "s |= {'l': [3, 2], 'n': 1}", [("delete", ("l", 1)), ("update", (), {"n": 1})]),
        (document(), "s['o'] = {'l': [[1], 2]}", [("insert", ("o", "l"), 1, 2), ("delete", ("o", "n"))]),
    ],
)
def test_statement_records_only_what_it_names(state: Any, statement: str, operations: list[Any]) -> None:
    assert operations == run(statement, state)


@pytest.mark.parametrize(
    ("state", "statement", "reason"),
    [
        *[(GSet("a"), each, "only grows") for each in ("s.pop()", "s.clear()", "s -= {'a'}", "s ^= {'a', 'b'}")],
        (PNCounterMap({"a": 1}), "s['a'] += 1", "call increment"),
        (PNCounterMap(), "s.update(a=1)", "call increment"),
        (ORMap(), "s['k', ORSet] = {1}", "cannot be assigned"),
        (ORSet(), "s.update([1, object()])", "got object"),
        (ORMultiMap(), "s.update(a=[1], b='text')", "add_binding"),
        (document(), "s['l'][:] = [9, object()]", "got object"),
    ],
)
def test_refused_statement_says_why_and_changes_nothing(state: Any, statement: str, reason: str) -> None:
    before = state.value
    with pytest.raises((InvalidOperation, InvalidValue), match=reason):
        run(statement, state)
    assert before == state.value
    assert [] == state.pending


def test_set_operations_compare_as_the_crdt_and_drop_nothing() -> None:
    assert set() == ORSet([1]) & {True}
    assert not ORSet([1]) <= {1.0}
    assert ORSet([1, True]) == ORSet([1]) | {True}
    state: ORSet[Any] = ORSet([{"a": 1}, 2])
    state.copy().clear()
    assert ORSet([{"a": 1}]) == state - {2, object()}
    with pytest.raises(TypeError, match="in braces"):
        state |= "milk"


@dataclasses.dataclass
class Product:
    cents: int


def test_copies_share_nothing_with_the_state() -> None:
    doc, products = document(), LWWMap[Product]({"tea": Product(1)})
    doc.copy()["o"]["l"][0].append(2)
    (doc["rows"] + doc["rows"])[-1]["n"] = 9
    products.copy()["tea"].cents = 2
    assert document() == doc
    assert [] == products.pending


def test_views_follow_their_elements_through_a_sort() -> None:
    rows = document()["rows"]
    last = rows[-1]
    rows.sort(key=lambda row: row["n"])
    last["n"] = 7
    assert [{"n": 7}, {"n": 1}, {"n": 1}] == rows


def merged(statement: str) -> Any:
    """Returns an order after two replicas have run a statement concurrently, each with another `item`."""
    table = ReplicaTable()
    states = [State(JSON_DOCUMENT, table, replica_id=bytes([number]) * 16) for number in (1, 2)]
    states[1].join(states[0].apply(Operation("set", ((), {"order": {"lines": ("tea",), "jam": 1, "milk": 1}}))))
    deltas = []
    for state, item in zip(states, ("jam", "milk"), strict=True):
        live = JsonDocument(state.value)
        exec(statement, {"s": live, "order": live["order"], "item": item})
        deltas += map(state.apply, live.pending)
        assert live.value == state.value
    for delta in deltas:
        states[0].join(delta)
    return states[0].value["order"]


@pytest.mark.parametrize(
    "statement",
    [
        "order['lines'] = [*order['lines'], item]",
        "order['lines'] = sorted([*order['lines'], item])",
        "order.update(lines=[*order['lines'], item])",
        "order |= {'lines': order['lines'] + [item]}",
        "s['order'] = {**order, 'lines': [item, *order['lines']]}",
        "s['order'] = {**order, 'note': item}; s['order']['lines'].append(item)",
        "whole = s.copy(); whole['order']['lines'].append(item); s.set(whole)",
    ],
)
def test_list_that_two_nodes_assign_doubles_no_element(statement: str) -> None:
    assert ["jam", "milk", "tea"] == sorted(merged(statement)["lines"])


def test_view_that_is_written_back_undoes_no_concurrent_edit() -> None:
    assert {"lines": ("tea",), "jam": 2, "milk": 2} == merged("order[item] = 2; s['order'] = order")


@pytest.mark.parametrize(("others", "is_split"), [(0, True), (1, False)])
def test_list_is_replaced_whole_only_if_its_edits_exceed_the_turns_limit(others: int, is_split: bool) -> None:
    doc = JsonDocument({"l": [0]})
    doc["l"] = list(range(OPERATIONS_PER_UPDATE_MAX + 1))
    doc.update({f"{number}": 1 for number in range(others)})
    assert (["insert"] * OPERATIONS_PER_UPDATE_MAX if is_split else ["set", "update"]) == [
        each.name for each in doc.pending
    ]


def test_document_within_a_map_keeps_the_elements_of_an_assigned_list() -> None:
    state = ORMap()
    state.load_value({"k": {"JsonDocument": {"l": (1,)}}})
    state["k", JsonDocument]["l"] = [1, 2]
    assert [("k", "JsonDocument", "insert", ("l",), 1, 2)] == [each.arguments for each in state.pending]


def test_returned_view_has_the_value_from_before_its_key_was_replaced() -> None:
    doc = document()
    batch = doc["l"]
    doc["l"] = []
    assert [3, 1, 2] == payloads.decode(*payloads.encode(batch))


def test_states_have_the_types_of_python_collections() -> None:
    tags, prices = Context(ORSet[str]()), Context(LWWMap[int]())
    tags.state |= {"a"}
    prices.state |= {"a": 1}
    assert {"a"} == assert_type(tags.state & {"a"}, set[str])
    assert {"b"} == assert_type({"b"} - tags.state, set[str])
    assert {"a": 1} == assert_type(prices.state.copy(), dict[str, int])
    assert ("a", 1) == assert_type(prices.state.popitem(), tuple[str, int])
    assert issubclass(GSet, MutableSet)
    assert issubclass(ORMultiMap, MutableMapping)
    assert issubclass(JsonList, MutableSequence)
    assert not issubclass(ORMap, MutableMapping)
