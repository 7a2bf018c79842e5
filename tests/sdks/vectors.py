"""Test vectors for the state copies in hosts. `python -m tests.sdks.vectors` writes `sdks/conformance/types.json`.

This file lists the turns, and the Python library computes their expected results.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from google.protobuf import json_format

from crdtmesh.crdts.errors import CrdtError
from crdtmesh.sdk.live.base import LiveState
from crdtmesh.sdk.live.registry import live_type
from crdtmesh.wire import values

FILE: Final = Path(__file__).parents[2] / "sdks" / "conformance" / "types.json"

MAX: Final = 2**63 - 1

# One of the following: ("state", value), ("change", added, removed), ("parts", changed, removed),
# ("turn", operations...), ("fails", operations...). An operation is its name and its arguments.
STEPS: Final[dict[tuple[str, str], list[tuple[Any, ...]]]] = {
    ("PNCounter", "counts up and down"): [
        ("turn", ("increment", 5), ("decrement", 7)),
        ("turn", ("increment", 0)),
        ("fails", ("increment", 40)),
        ("turn", ("reset",), ("increment", 1)),
    ],
    ("PNCounter", "refuses what does not add up"): [
        ("state", MAX - 1),
        ("turn", ("increment", 1)),
        ("turn", ("decrement", 3), ("increment", -1)),
        ("turn", ("increment", 1)),
        ("turn", ("increment", 1.5)),
        ("state", -3),
        ("turn", ("decrement", 1)),
    ],
    ("GCounter", "counts up"): [
        ("turn", ("increment", 5), ("increment", 0), ("increment", 2)),
        ("turn", ("increment", -1)),
        ("state", 9),
        ("fails", ("increment", 1)),
        ("turn", ("reset",)),
    ],
    ("ORSet", "adds and removes"): [
        ("turn", ("add", "milk"), ("add", "tea"), ("add", "milk")),
        ("turn", ("remove", "milk"), ("remove", "bread")),
        ("change", ["bread", "jam"], ["tea"]),
        ("fails", ("clear",), ("add", "salt")),
        ("turn", ("clear",), ("clear",)),
    ],
    ("ORSet", "tells elements apart by their types"): [
        ("state", [True, 1, 1.0, "1", None, b"1", [1], {"a": 1}]),
        ("turn", ("remove", 1)),
        ("turn", ("remove", 1.0), ("add", -0.0), ("add", 0.0)),
        ("turn", ("remove", [1]), ("remove", {"a": 1}), ("remove", b"1"), ("remove", None)),
        ("turn", ("add", 2**53 + 1), ("add", -MAX - 1), ("add", "ä€😀"), ("add", {"b": [1.5], "a": {}})),
        ("turn", ("remove", {"a": {}, "b": [1.5]}), ("remove", 2**53 + 1)),
        ("change", [], [True, "1", 0.0]),
    ],
    ("LWWRegister", "holds one value"): [
        ("turn", ("set", "a")),
        ("turn", ("set", {"cents": 120, "rate": 2.0, "tags": ["x", None, False]})),
        ("fails", ("clear",)),
        ("turn", ("clear",)),
        ("state", [1, 2.5]),
    ],
    ("LWWMap", "holds values under text keys"): [
        ("turn", ("put", "milk", 95), ("put", "tea", 2.0), ("put", "milk", 99)),
        ("turn", ("remove", "tea"), ("remove", "bread")),
        ("fails", ("clear",), ("put", "jam", [1])),
        ("turn", ("put", "", None)),
        ("state", {"a": {"b": 1}, "b": "c"}),
        ("turn", ("clear",), ("clear",)),
    ],
    ("LWWMap", "applies changed keys"): [
        ("state", {"jam": 1, "milk": {"cents": 95, "stock": 3}, "tea": 2}),
        ("parts", {"bread": None, "milk": {"cents": 99}}, ["tea", "never there"]),
        ("fails", ("remove", "bread"), ("put", "milk", 0), ("put", "tea", 0)),
        ("parts", {"": 2.0}, []),
        ("turn", ("put", "salt", 4), ("remove", "jam")),
        ("parts", {"jam": [MAX]}, ["salt"]),
        ("fails", ("clear",)),
        ("parts", {}, ["", "bread", "jam", "milk"]),
    ],
    ("PNCounterMap", "counts under text keys"): [
        ("turn", ("increment", "north", 5), ("decrement", "south", 2), ("increment", "east", 0)),
        ("fails", ("increment", "north", 1), ("remove", "south"), ("increment", "west", 1)),
        ("turn", ("increment", "north", 1), ("decrement", "north", -1)),
        ("turn", ("increment", "north", 1.5)),
        ("turn", ("increment", 7, 1)),
        ("turn", ("decrement", "north", 5)),
        ("parts", {"south": 4, "": 1}, ["north"]),
        ("turn", ("remove", "south"), ("remove", "west"), ("increment", "south", 1)),
        ("state", {"north": 9}),
        ("turn", ("clear",), ("clear",)),
    ],
    ("EWFlag", "is on or off"): [
        ("turn", ("enable",)),
        ("fails", ("disable",)),
        ("turn", ("enable",), ("disable",)),
        ("state", True),
    ],
}


def vectors() -> list[dict[str, Any]]:
    """Returns all vectors in the format of the file."""
    return [
        {"name": name, "type": kind, "steps": list(_steps(live_type(kind)(), steps))}
        for (kind, name), steps in STEPS.items()
    ]


def text() -> str:
    """Renders the file, with one step per line."""
    found = []
    for vector in vectors():
        steps = ",\n  ".join(json.dumps(step, ensure_ascii=False) for step in vector["steps"])
        found.append(f'{{"name": "{vector["name"]}", "type": "{vector["type"]}", "steps": [\n  {steps}]}}')
    return "[" + ",\n".join(found) + "]\n"


def _steps(live: LiveState, steps: list[tuple[Any, ...]]) -> Iterator[dict[str, Any]]:
    for verb, *arguments in steps:
        if verb == "state":
            live.load_value(arguments[0])
            step: dict[str, Any] = {"state": _data(arguments[0])}
        elif verb == "change":
            added, removed = arguments
            live.apply_change(added, removed)
            step = {"change": {"added": list(map(_data, added)), "removed": list(map(_data, removed))}}
        elif verb == "parts":
            changed, removed = arguments
            live.apply_parts(changed, removed)
            keys = {"changed": {key: _data(value) for key, value in changed.items()}, "removed": removed}
            step = {"parts": {"objects": [keys]}}
        else:
            step = _turn(live, arguments, fails=verb == "fails")
        yield {**step, "reads": _data(live.value)}


def _turn(live: LiveState, operations: list[tuple[Any, ...]], *, fails: bool) -> dict[str, Any]:
    step: dict[str, Any] = {
        "turn": [{"name": name, "arguments": list(map(_data, arguments))} for name, *arguments in operations]
    }
    try:
        for name, *arguments in operations:
            # In the other languages, `remove` ignores a missing element, like Python's `discard`.
            getattr(live, "discard" if (live.type_name, name) == ("ORSet", "remove") else name)(*arguments)
    except ValueError, CrdtError:
        live.roll_back()
        return {**step, "refused": True}
    if fails:
        live.roll_back()
        return {**step, "fails": True}
    mutations = [{"name": done.name, "arguments": list(map(_data, done.arguments))} for done in live.pending]
    live.commit()
    return {**step, "mutations": mutations}


def _data(value: Any) -> Any:
    # A state's value may be nested one level deeper than a plain value.
    found = json_format.MessageToDict(values.data_from_plain(value, depth=-1, is_read=True))
    return json.loads(json.dumps(found, sort_keys=True))  # protobuf's maps have no order


if __name__ == "__main__":
    FILE.write_text(text())
