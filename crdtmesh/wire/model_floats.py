"""Finds the NaN and infinities that Pydantic writes as null, which it does where no `float` is declared."""

from __future__ import annotations

import functools
import math
from collections import deque
from collections.abc import Iterable
from typing import Any

from crdtmesh.wire.model_notes import sent_fields


def check_floats(value: Any, dumped: Any) -> None:
    """Compares a model, or a part of one, with its JSON data.

    Raises:
        ValueError: a float that is not finite has become null, and its class did not ask for that.
    """
    if isinstance(value, float):
        if dumped is None and not math.isfinite(value):
            raise ValueError(f"{value!r} is not finite")
    elif value is not None and not isinstance(dumped, (str, int, float)):
        for part, dumped_part in _paired_parts(value, dumped):
            check_floats(part, dumped_part)


def _paired_parts(value: Any, dumped: Any) -> Iterable[tuple[Any, Any]]:
    kind: Any = type(value)
    if getattr(kind, "__pydantic_root_model__", False):
        return [(value.root, dumped)] if _plain_fields(kind) else []
    if isinstance(value, (list, tuple, set, frozenset, deque)) and isinstance(dumped, list):
        return zip(value, dumped, strict=False)
    if not isinstance(dumped, dict):
        return []
    if isinstance(value, (dict, frozendict)):
        if value.keys() >= dumped.keys():
            return [(value[key], item) for key, item in dumped.items()]
        return zip(value.values(), dumped.values(), strict=False)  # keys such as dates have become strings
    parts = {key: getattr(value, name, None) for key, name in _plain_fields(kind).items()}
    parts.update(getattr(value, "__pydantic_extra__", None) or {})
    return [(part, dumped[key]) for key, part in parts.items() if key in dumped]


@functools.lru_cache(1_024)
def _plain_fields(kind: Any) -> dict[str, str]:
    """Returns the attribute for each JSON key of a class, except where the class chooses the JSON format itself."""
    decorators = getattr(kind, "__pydantic_decorators__", None)
    if decorators is None:
        return {name: name for name in sent_fields(kind) or ()}
    custom = {name for each in decorators.field_serializers.values() for name in each.info.fields}
    wants_null = getattr(kind, "model_config", {}).get("ser_json_inf_nan") == "null"
    if wants_null or decorators.model_serializers or "*" in custom:
        return {}
    names: dict[str, str] = {}
    for name, field in getattr(kind, "__pydantic_fields__", {}).items():
        if name not in custom and "Serializer(" not in repr((field.annotation, field.metadata)):
            names[name] = names[field.serialization_alias or name] = name
    return names
