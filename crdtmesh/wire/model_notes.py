"""Notes on the Pydantic models in a payload: the facts about them that their JSON does not show.

A model's JSON has all its fields, so that receivers in any language see the defaults. A Python receiver also needs to
know which fields were left unset, because a partial update must not overwrite them, and for which other classes the
JSON could be mistaken. The notes travel next to the JSON, as a tree with the shape of the value:

    {"in": {"patch": {"unset": ["email"], "extends": ["Contact"]}}}

Pydantic is never imported: a model is recognised by its methods, so the SDK works without Pydantic.
"""

from __future__ import annotations

import dataclasses
import functools
import typing
from collections import deque
from typing import Any, Final

SCALARS: Final = frozenset({str, int, float, bool, type(None)})


def is_model(kind: Any) -> bool:
    """Whether a class is a model of Pydantic 2."""
    return isinstance(kind, type) and hasattr(kind, "model_validate_json") and hasattr(kind, "model_fields")


@functools.lru_cache(1_024)
def sent_fields(kind: Any) -> tuple[str, ...] | None:
    """Returns the attributes of a dataclass or model that are in its JSON, or None for any other class."""
    if is_model(kind):
        return tuple(name for name, field in kind.model_fields.items() if not field.exclude)
    if dataclasses.is_dataclass(kind):
        return tuple(field.name for field in dataclasses.fields(kind) if field.init)
    return None


def children_of(value: Any) -> dict[str, Any]:
    """Returns the fields of a dataclass or model, or the items of a dict or sequence, by name, key or index."""
    kind: Any = type(value)
    if (names := sent_fields(kind)) is not None:
        return {name: getattr(value, name, None) for name in names}
    if isinstance(value, (dict, frozendict)):
        return {str(key): item for key, item in value.items()}
    if isinstance(value, list | tuple | deque):
        return {str(index): item for index, item in enumerate(value)}
    return {}


def notes_on(value: Any, alternatives: tuple[Any, ...] = ()) -> dict[str, Any]:
    """Returns the notes on the models in a value; empty if their JSON says everything.

    `alternatives` are the model classes that the enclosing field allows.
    """
    kind: Any = type(value)
    notes: dict[str, Any] = {}
    children = children_of(value)
    if is_model(kind):
        if unset := sorted(children.keys() - value.model_fields_set):
            notes["unset"] = unset
        if bases := _smaller_bases(kind):
            notes["extends"] = bases
        twins = [each for each in alternatives if sent_fields(each) == sent_fields(kind)]
        if kind in twins and len(twins) > 1:
            notes["is_not"] = [each.__name__ for each in twins if each.__name__ != kind.__name__]
    for step, child in children.items():
        if type(child) in SCALARS:
            continue
        allowed = _models_in(kind.model_fields[step].annotation) if is_model(kind) else alternatives
        if inner := notes_on(child, allowed):
            notes.setdefault("in", {})[step] = inner
    return notes


def apply_notes(notes: Any, value: Any, *, allows_base: bool = False) -> list[str]:
    """Marks the fields that the sender left unset as unset in a received value. Malformed notes are ignored.

    Returns a message for each model that has arrived as another class than it was sent. With `allows_base`, a model
    may arrive as one of its base classes.
    """
    if not isinstance(notes, dict):
        return []
    kind, problems = type(value), []
    if is_model(kind):
        name = kind.__name__
        accepts_subclass = allows_base or value.model_extra or value.model_config.get("extra") == "ignore"
        if not accepts_subclass and name in _names(notes.get("extends")):
            remedy = 'name it in a union, or set extra="ignore"'
            problems.append(f"a subclass of {name} would be read as {name}, without its further fields; {remedy}")
        if name in _names(notes.get("is_not")):
            problems.append(f"another class with the same fields would be read as {name}; give them a Literal field")
        value.model_fields_set.difference_update(_names(notes.get("unset")))
    if isinstance(inner := notes.get("in"), dict):
        for step, child in children_of(value).items():
            problems += apply_notes(inner.get(step), child, allows_base=allows_base)
    return problems


def _models_in(annotation: Any) -> tuple[Any, ...]:
    if is_model(annotation):
        return (annotation,)
    return tuple(model for argument in typing.get_args(annotation) for model in _models_in(argument))


def _names(listed: Any) -> list[str]:
    return [name for name in listed if isinstance(name, str)] if isinstance(listed, list) else []


@functools.lru_cache(1_024)
def _smaller_bases(kind: Any) -> tuple[str, ...]:
    """Returns the names of a model's base classes that have fewer fields."""
    bases = [base for base in kind.__mro__ if is_model(base) and not base.__module__.startswith("pydantic.")]
    smaller = [base.__name__ for base in bases if len(base.model_fields) < len(kind.model_fields)]
    return tuple(name for name in smaller if name != kind.__name__)
