"""The live JSON document behaves like nested dicts and lists, and records operations that reproduce its changes."""

from __future__ import annotations

import random
from typing import Any

import pytest

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation, InvalidValue
from crdtmesh.crdts.json.json_document import JSON_DOCUMENT
from crdtmesh.crdts.state import State
from crdtmesh.sdk import JsonDocument, JsonList, JsonObject


def test_document_reads_and_writes_as_nested_dicts_and_lists() -> None:
    doc = JsonDocument({"a": {"b": 0}, "list": ["x", "y"]})
    doc["a"]["b"] = 1
    doc["list"].insert(0, {"n": [1]})
    doc["list"][0]["n"].append(2)
    doc["list"].move(0, 2)
    del doc["list"][0]
    assert {"a": {"b": 1}, "list": ("y", {"n": (1, 2)})} == doc.value
    assert [
        Operation("set", (("a", "b"), 1)),
        Operation("insert", (("list",), 0, {"n": (1,)})),
        Operation("insert", (("list", 0, "n"), 1, 2)),
        Operation("move", (("list",), 0, 2)),
        Operation("delete", (("list", 0),)),
    ] == doc.pending


def test_document_is_a_container() -> None:
    doc = JsonDocument({"a": {"k": 1}, "l": [1, 2, 3]})
    assert ["a", "l"] == list(doc)
    assert "a" in doc
    assert "k" in doc["a"]
    assert (2, 1, 3) == (len(doc), len(doc["a"]), len(doc["l"]))
    assert [1, 2, 3] == list(doc["l"])
    assert ["k"] == list(doc["a"])
    assert (3, None, 5) == (doc["l"][-1], doc.get("z"), doc["a"].get("z", 5))
    with pytest.raises(KeyError):
        doc["z"]
    with pytest.raises(KeyError):
        del doc["a"]["z"]
    with pytest.raises(IndexError):
        doc["l"][3]
    assert [] == doc.pending


def test_returned_values_are_immutable() -> None:
    doc = JsonDocument({"a": {"k": [1]}})
    inner: Any = doc.value["a"]
    for handed_out in (inner, doc["a"].value):
        with pytest.raises(TypeError, match="can't be changed"):
            handed_out["k"] = "changed"
    assert {"a": {"k": (1,)}} == doc.value


@pytest.mark.parametrize(
    "statement",
    ["doc['a'] = {'k': [2]}", "doc.update(a=1)", "del doc['a']", "doc.clear()", "doc.set({'a': {'k': [1, 2]}})"],
)
def test_view_of_a_replaced_key_keeps_the_old_value_and_is_read_only(statement: str) -> None:
    doc = JsonDocument({"a": {"k": [1]}})
    view, inner = doc["a"], doc["a"]["k"]
    exec(statement, {"doc": doc})
    assert {"k": (1,)} == view.value
    assert [1] == inner
    for change in (lambda: view.update(k=3), lambda: inner.append(3), view["k"].clear):
        with pytest.raises(InvalidOperation, match="was replaced"):
            change()
    assert 1 == len(doc.pending)


@pytest.mark.parametrize("value", [float("nan"), {1}, {"k" * 5_000: 1}])
def test_value_that_the_mesh_can_not_hold_is_refused_and_changes_nothing(value: Any) -> None:
    doc = JsonDocument({"l": [0], "o": {}})
    for change in (doc["o"].update, doc.set):
        with pytest.raises((InvalidOperation, TypeError, ValueError, InvalidValue)):
            change({"x": value})
    with pytest.raises(InvalidOperation):
        doc["l"].append(value)
    with pytest.raises(InvalidOperation):
        doc["x"] = value
    assert [] == doc.pending
    assert {"l": (0,), "o": {}} == doc.value


def test_document_nested_too_deep_is_refused() -> None:
    deep: Any = 1
    for _ in range(16):
        deep = {"k": deep}
    JsonDocument().set(deep)
    with pytest.raises(InvalidOperation, match="nested deeper"):
        JsonDocument()["k"] = deep


@pytest.mark.parametrize("seed", range(20))
def test_live_document_and_data_type_do_the_same(seed: int) -> None:
    rng = random.Random(seed)
    live = JsonDocument()
    state = State(JSON_DOCUMENT, ReplicaTable(), replica_id=bytes(16))
    for _ in range(40):
        _change(rng, live, rng.choice(["k", "l", "m"]))
        for operation in live.pending:
            state.apply(operation)
        live.commit()
        assert values.encode(live.value) == values.encode(state.value)


def _change(rng: random.Random, place: Any, key: str) -> None:
    """Makes a random change in an object or a list, or recurses into a child."""
    new: Any = rng.choice([1, "x", None, {"k": 1}, ["a", ["b"]], [], {}])
    if isinstance(place, JsonList):
        size = len(place)
        at = rng.randrange(-size, size) if size else 0
        action = rng.choice(["insert", "extend", "move", "set", "delete", "deeper"]) if size else "insert"
        if action == "insert":
            place.insert(rng.randint(-size - 1, size + 1), new)
        elif action == "extend":
            place.extend([new, 2])
        elif action == "move":
            place.move(at, rng.randrange(size))
        elif action == "set":
            place[at] = new
        elif action == "delete":
            del place[at]
        elif isinstance(place[at], JsonList | JsonObject):
            _change(rng, place[at], key)
        return
    held = place.get(key)
    if isinstance(held, JsonList | JsonObject) and rng.random() < 0.7:
        _change(rng, held, key)
    elif held is not None and rng.random() < 0.2:
        del place[key]
    elif rng.random() < 0.2:
        place.update({key: new, "n": 1})
    else:
        place[key] = new


def _filter(doc: Any) -> None:
    for line in list(doc["l"]):
        if line["n"] % 2 == 0:
            doc["l"].remove(line)


def _finish(doc: Any) -> None:
    line = doc["l"][0]
    del doc["l"][0]
    doc["done"] = [line]


def _swap(doc: Any) -> None:
    lines = doc["l"]
    lines[0], lines[3] = lines[3], lines[0]


def _insert(doc: Any) -> None:
    line, tags = doc["l"][1], doc["l"][2]["tags"]
    doc["l"].insert(0, {"n": 9, "tags": []})
    line["n"] = 7
    tags.append("x")


def _write_back(doc: Any) -> None:
    line = doc["l"][1]
    doc["l"][1] = line
    line["n"] = 7


@pytest.mark.parametrize("edit", [_filter, _finish, _swap, _insert, _write_back])
def test_view_of_a_list_element_follows_the_element_as_in_python(edit: Any) -> None:
    expected = {"l": [{"n": n, "tags": []} for n in range(4)]}
    doc, state = JsonDocument(), State(JSON_DOCUMENT, ReplicaTable(), replica_id=bytes(16))
    doc.set(expected)
    edit(doc)
    edit(expected)
    for operation in doc.pending:
        state.apply(operation)
    assert doc == expected
    assert doc == state.value


@pytest.mark.parametrize(("index", "to"), [(0, 3), (3, 0), (1, 2), (2, 1)])
def test_views_follow_a_move(index: int, to: int) -> None:
    doc = JsonDocument({"l": [{"n": n} for n in range(4)]})
    views = list(doc["l"])
    doc["l"].move(index, to)
    assert [0, 1, 2, 3] == [view["n"] for view in views]


def test_removed_element_cannot_be_changed() -> None:
    doc = JsonDocument({"l": [{"tags": ["a"]}, {"tags": ["b"]}]})
    line = doc["l"][0]
    del doc["l"][0]
    for change in (lambda: line.update({"n": 1}), lambda: line["tags"].append("c"), lambda: line.pop("tags")):
        with pytest.raises(InvalidOperation, match="removed from its list"):
            change()
    assert doc == {"l": [{"tags": ["b"]}]}
    assert 1 == len(doc.pending)
