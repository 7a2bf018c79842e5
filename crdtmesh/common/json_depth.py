"""The limit on the nesting of JSON that crdtmesh converts. Nodes pass payloads on unparsed, whatever their depth."""

import json
from collections.abc import Callable
from typing import Any, Final

JSON_DEPTH_MAX: Final = 256
"""A conversion takes up to two of Python's 1,000 frames for each level. Protobuf stops at 100 levels, serde at 128."""

_CONTAINERS: Final = (dict, list, tuple)


def is_too_deep(value: Any) -> bool:
    """Whether decoded data has more than `JSON_DEPTH_MAX` levels of lists and dicts."""
    level = [value] if isinstance(value, _CONTAINERS) else []
    for _ in range(JSON_DEPTH_MAX):
        if not level:
            break
        level = [
            inner
            for outer in level
            for inner in (outer.values() if isinstance(outer, dict) else outer)
            if isinstance(inner, _CONTAINERS)
        ]
    return bool(level)


def deep_json(value: Any, scalar: Callable[[Any], Any]) -> str:
    """Returns decoded data of any depth as JSON text. `scalar` converts each value that is not a list or a dict."""
    pieces: list[str] = []
    pending: list[tuple[str, Any]] = [("", value)]  # each is a text to write, and the value after it
    nothing = object()
    while pending:
        text, item = pending.pop()
        pieces.append(text)
        if isinstance(item, _CONTAINERS):
            if isinstance(item, dict):
                brackets, members = "{}", [(f"{json.dumps(key)}:", each) for key, each in item.items()]
            else:
                brackets, members = "[]", [("", each) for each in item]
            pieces.append(brackets[0])
            pending.append((brackets[1], nothing))
            pending += reversed([("," + name if at else name, each) for at, (name, each) in enumerate(members)])
        elif item is not nothing:
            pieces.append(json.dumps(scalar(item)))
    return "".join(pieces)
