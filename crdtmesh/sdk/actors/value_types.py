"""Warns of a CRDT state that is declared with a value type which it cannot store, as in `ORSet[UUID]`.

Such a declaration is not refused, and its values are not converted, because programs convert them by hand.
"""

from __future__ import annotations

import dataclasses
import enum
import inspect
import re
from collections.abc import Mapping, Sequence
from datetime import date, time
from types import UnionType
from typing import Annotated, Any, Final, Literal, get_args, get_origin, is_typeddict

from crdtmesh.sdk.actors.advice import warn_once
from crdtmesh.sdk.actors.object_states import can_hold_objects, holds_objects
from crdtmesh.sdk.actors.type_aliases import resolved_hints
from crdtmesh.sdk.live.base import LiveState
from crdtmesh.wire.model_notes import is_model

_STORABLE: Final = (type(None), int, float, str, bytes, bytearray, memoryview, list, tuple, Mapping)

_MODULE_PATH: Final = re.compile(r"(?:(?:\w+|<locals>)\.)+")


def warn_of_value_type(actor: str, state: Any) -> None:
    """Logs a warning if an actor's `state=` names a value type that a CRDT rejects, or returns as another type."""
    container = get_origin(state)
    if not (isinstance(container, type) and issubclass(container, LiveState)) or holds_objects(state):
        return
    problem = _first_problem(get_args(state), seen=())
    if problem is None:
        return
    if can_hold_objects(container):
        problem += ", or wrap the whole value in a dataclass, whose fields are converted"
    declared = _MODULE_PATH.sub("", repr(state))
    warn_once(f"actor {actor}: state={declared} cannot store {problem}")


def _first_problem(annotations: Sequence[Any], *, seen: tuple[Any, ...]) -> str | None:
    problems = (_problem(each, seen) for each in annotations)
    return next(filter(None, problems), None)


def _problem(annotation: Any, seen: tuple[Any, ...]) -> str | None:
    """Returns what cannot be stored, with the remedy. None if everything can, or if the annotation does not say.

    `seen` has the enclosing `TypedDict` classes, which may be recursive.
    """
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Annotated:
        return _problem(arguments[0], seen)
    if origin is Literal:
        return _first_problem([type(value) for value in arguments], seen=seen)
    if hasattr(annotation, "__supertype__"):  # a NewType
        return _problem(annotation.__supertype__, seen)
    kind = origin or annotation
    if is_typeddict(kind):
        return None if kind in seen else _first_problem(_field_types(kind), seen=(*seen, kind))
    if isinstance(kind, type) and issubclass(kind, Mapping) and arguments and arguments[0] in (int, float, bool, bytes):
        return f"a dict with keys of the type {arguments[0].__name__}; declare its keys as str"
    if isinstance(kind, type) and _is_unstorable(kind):
        return f"a value of the type {kind.__name__}; {_remedy(kind)}"
    return _first_problem(arguments, seen=seen)


def _field_types(record: Any) -> list[Any]:
    try:
        return list(resolved_hints(record).values())
    except (NameError, TypeError):  # a name that is defined later
        return []


def _is_unstorable(kind: type) -> bool:
    if issubclass(kind, enum.Enum):  # a member that is also a number or a text comes back as that
        return True
    is_open = kind in (Any, object, UnionType) or inspect.isabstract(kind) or getattr(kind, "_is_protocol", False)
    return not (is_open or issubclass(kind, _STORABLE))


def _remedy(kind: type) -> str:
    if issubclass(kind, enum.Enum):
        return "store `member.value` and declare its type"
    if issubclass(kind, date | time):
        return "store `value.isoformat()` and declare str"
    if issubclass(kind, set | frozenset):
        return "store `sorted(value)` and declare a list"
    if dataclasses.is_dataclass(kind) or is_model(kind):
        return "store its fields and declare dict"
    return "store `str(value)` and declare str"
