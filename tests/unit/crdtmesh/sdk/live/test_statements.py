"""What the statements of Python's collections record, refuse and warn about on `ctx.state`."""

from __future__ import annotations

import copy
import dataclasses
import warnings
from collections.abc import MutableMapping, MutableSequence, MutableSet
from typing import Any, assert_type

import pytest

from crdtmesh.crdts.errors import InvalidOperation, InvalidValue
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
    StateWarning,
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


@pytest.mark.parametrize(
    ("statement", "advice", "names"),
    [
        ("s['o'] = s['o']", "leave out the assignment", ["set"]),
        ("s.update(o=s['o'])", "leave out the assignment", ["update"]),
        ("s['rows'][0] = s['rows'][0]", "leave out the assignment", ["set"]),
        ("old = s['o']; s['o'] = {'m': 2}; assert {'m': 2} == dict(old.items())", "doc[key].copy()", ["set"]),
        ("old = s['o']['l']; s['o'] = {'l': []}; assert [] == old", "doc[key].copy()", ["set"]),
        ("copy.copy(s['l']).append(4)", "view.copy()", ["insert"]),
        ("s['l'] = s['l'] + [4]", "doc[key][:] = items", ["set"]),
        ("s.set(s.copy())", "doc[key][:] = items", ["set"]),
    ],
)
def test_pitfall_keeps_its_behaviour_and_warns_once_at_its_line(statement: str, advice: str, names: list[str]) -> None:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("default")
        operations = run(f"for _ in range(2):\n  {statement}", document())
    (warning,) = caught
    assert StateWarning is warning.category
    assert ("handler.py", 2) == (warning.filename, warning.lineno)
    assert advice in str(warning.message)
    assert names * 2 == [name for name, *_ in operations]


def test_returned_view_names_the_line_that_replaced_its_key() -> None:
    doc = document()
    batch = doc["l"]
    run("s['l'] = []", doc)
    with pytest.warns(StateWarning, match=r"replaced at handler\.py:1"):
        payloads.encode(batch)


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
