"""Finds the records in a value, and the fields of their stored JSON that their classes do not declare.

A *record* is an object with named fields: an instance of a dataclass, TypedDict or Pydantic model. The value, its JSON
as this release writes it, and the JSON from which it was read are traversed together.
"""

import contextlib
import enum
import functools
import json
import typing
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, TypeAlias

from crdtmesh.sdk.values.mismatch import Mismatch
from crdtmesh.sdk.values.type_hints import (
    class_of,
    field_types,
    has_fields,
    item_types,
    known_keys,
    members_of,
    position_types,
    pydantic_fields,
    undeclared_keys,
)
from crdtmesh.wire.model_notes import SCALARS, is_model, sent_fields
from crdtmesh.wire.payloads import base64_text

Path: TypeAlias = tuple[str | int, ...]
"""Field names, map keys and list indexes."""

WHOLE: Final = ""
"""The field of the placeholder record that holds the JSON of the whole value."""


class _Embedded(NamedTuple):
    """JSON text within a JSON string, as Pydantic's `Json[X]` writes it. `container[key]` is that string."""

    container: Any
    key: Any
    parsed: Any


@dataclass(eq=False)
class NestedObject:
    """One record within a value.

    Attributes:
        kind: its class; None for the placeholder that contains the whole value.
        value: the object that handlers see.
        fields: its JSON object, as this release writes it.
        path: the way to it from its parent, the nearest record that contains it.
        full_path: the way to it from the top of the value.
        source: the stored JSON object from which it was read.
        unknown: the stored fields that its class does not declare.
        children: the records whose parent it is.
        embedded: the strings in `fields` that contain JSON, outermost first.
    """

    kind: Any
    value: Any
    fields: dict[str, Any]
    path: Path = ()
    full_path: Path = ()
    source: Any = None
    unknown: dict[str, Any] = field(default_factory=dict)
    children: list[NestedObject] = field(default_factory=list)
    embedded: list[_Embedded] = field(default_factory=list)

    def update_embedded(self) -> None:
        """Rewrites the strings that contain JSON, at any depth, after the `fields` of their records have changed."""
        for child in self.children:
            child.update_embedded()
        for container, key, parsed in reversed(self.embedded):
            container[key] = json.dumps(parsed, ensure_ascii=False, separators=(",", ":"))

    def descendants(self) -> Iterator[NestedObject]:
        """Yields the records within this one, each before its own children."""
        for child in self.children:
            yield child
            yield from child.descendants()

    @functools.cached_property
    def content(self) -> str:
        """The known fields as canonical JSON."""
        return json.dumps(self.fields, sort_keys=True, default=repr)

    @functools.cached_property
    def all_unknown(self) -> dict[Path, Any]:
        """The unknown fields of this record and of those within it, by their path from here."""
        found: dict[Path, Any] = {(name,): item for name, item in self.unknown.items()}
        for child in self.children:
            found |= {(*child.path, *path): item for path, item in child.all_unknown.items()}
        return found


def path_text(path: Path) -> str:
    """Returns a path for a message, such as `lines[0].note`."""
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step:.64}" for step in path).removeprefix(".")


def records_in(annotation: Any, value: Any, written: Any, stored: Any = None) -> NestedObject:
    """Returns a placeholder whose children are the outermost records of a value.

    Args:
        annotation: the value's type, which tells a TypedDict from a map.
        value: the objects.
        written: the value's JSON, as this release writes it.
        stored: the JSON from which the value was read, if any.

    Raises:
        Mismatch: a validator has changed a list so much that its stored items cannot be recognised.
    """
    top = NestedObject(None, None, {WHOLE: written})
    _visit(top, (), members_of([annotation]), value, _written_part(top, value, top.fields, WHOLE), stored=stored)
    return top


def is_read_by_validator(record: NestedObject, source: dict[str, Any], name: str) -> bool:
    """Whether a model's own validator reads an undeclared key of `source`, as one that renames a field does.

    Such a key must not be written back, because its stale value would replace the field each time it is read.
    """
    if not is_model(record.kind):
        return False
    validators = record.kind.__pydantic_decorators__
    if not any(
        each.info.mode != "after" for each in (validators.model_validators | validators.root_validators).values()
    ):
        return False
    without = {key: item for key, item in source.items() if key != name}
    first, read, second = (_set_fields(record.kind, each) for each in (without, source, without))
    if first is None or read is None or second is None:
        return first != read
    # A field that differs between equal inputs, such as a timestamp or a random id, says nothing about the key.
    return first.keys() != read.keys() or any(item == second.get(key) != read[key] for key, item in first.items())


def _set_fields(kind: Any, source: dict[str, Any]) -> dict[str, Any] | None:
    try:
        return dict(kind.model_validate_json(json.dumps(source, default=base64_text)).model_dump(exclude_unset=True))
    except LookupError, TypeError, ValueError:
        return None


def _visit(parent: NestedObject, path: Path, types: Sequence[Any], value: Any, written: Any, *, stored: Any) -> None:
    if type(written) in SCALARS:
        return
    kind: Any = type(value)
    stored = parsed_json(stored)
    if not isinstance(stored, type(written)):
        stored = type(written)()
    if getattr(kind, "__pydantic_root_model__", False):
        _visit(parent, path, _types_of(kind, "root"), value.root, written, stored=stored)
    elif isinstance(written, dict) and (record_class := _record_class(types, value)) is not None:
        record = NestedObject(record_class, value, written, path, (*parent.full_path, *path), stored)
        parent.children.append(record)
        _visit_record(record, next((each for each in types if class_of(each) is record_class), record_class), stored)
    elif isinstance(value, dict | frozendict | list | tuple | set | frozenset | deque) and len(value) == len(written):
        _visit_items(parent, path, types, value, written, stored=stored)


def _visit_items(
    parent: NestedObject, path: Path, types: Sequence[Any], value: Any, written: Any, *, stored: Any
) -> None:
    types_of_items = members_of(argument for each in types for argument in typing.get_args(each))
    tuples = [each for each in map(position_types, types) if len(each) == len(value)]
    items = value.values() if isinstance(value, dict | frozendict) else value
    steps = list(written if isinstance(written, dict) else range(len(written)))
    parts = [_written_part(parent, item, written, step) for step, item in zip(steps, items, strict=True)]
    if isinstance(written, dict):
        sources = _map_sources(written, stored)
    else:
        sources = _list_sources(parts, stored if parts == written else list(map(parsed_json, stored)))
    for index, item in enumerate(items):
        declared = members_of(each[index] for each in tuples) + types_of_items if tuples else types_of_items
        _visit(parent, (*path, steps[index]), declared, item, parts[index], stored=sources[index])


def _written_part(parent: NestedObject, value: Any, container: Any, key: Any) -> Any:
    """Returns `container[key]`, the JSON of `value`. If that is embedded in a string, parses and records it."""
    while getattr(value, "__pydantic_root_model__", False):
        value = value.root
    part = container[key] if isinstance(value, str | bytes | enum.Enum) else parsed_json(container[key])
    if part is not container[key]:
        parent.embedded.append(_Embedded(container, key, part))
    return part


def parsed_json(part: Any) -> Any:
    """Returns the JSON object or array that a string contains, and anything else unchanged."""
    if isinstance(part, str) and part.lstrip().startswith(("{", "[")):
        with contextlib.suppress(ValueError):  # a serializer's own format may only start like JSON
            return json.loads(part)
    return part


def _visit_record(record: NestedObject, annotation: Any, stored: dict[str, Any]) -> None:
    kind, value, written = record.kind, record.value, record.fields
    for name in undeclared_keys(kind, stored):
        if name not in written and not is_read_by_validator(record, stored, name):
            record.unknown[name] = stored[name]
    for name, hint in item_types(annotation, written).items():
        key = key_in(written, kind, name)
        if isinstance(written.get(key), dict | list | str):
            child = value.get(name) if isinstance(value, dict) else getattr(value, name, None)
            part = _written_part(record, child, written, key)
            source = stored.get(key_in(stored, kind, name))
            types = _types_of(kind, name) if annotation is kind and name in field_types(kind) else members_of([hint])
            _visit(record, (name,), types, child, part, stored=source)


def _record_class(types: Sequence[Any], value: Any) -> Any:
    """Returns the record class that a value has when it is read back, or None if it is not a record."""
    kind: Any = type(value)
    if not isinstance(value, dict):
        if sent_fields(kind) is None:
            return None
        if kind in map(class_of, types):
            return kind
    # A handler may also put a dict, or an object of another class, where a dataclass or model is declared.
    classes = list(filter(has_fields, map(class_of, types)))
    if isinstance(value, dict):
        return next((each for each in classes if not undeclared_keys(each, value)), None)
    return next((each for each in classes if known_keys(kind) <= known_keys(each)), kind)


@functools.lru_cache(4_096)
def _types_of(kind: Any, name: str) -> Sequence[Any]:
    return members_of([field_types(kind)[name]])


def key_in(fields: dict[str, Any], kind: Any, name: str) -> str:
    """Returns the key that an attribute has in a JSON object: its name, or its alias."""
    if name in fields or (info := pydantic_fields(kind).get(name)) is None:
        return name
    aliases = [info.serialization_alias, *getattr(info.validation_alias, "choices", [info.validation_alias])]
    return next((alias for alias in aliases if isinstance(alias, str) and alias in fields), name)


def _map_sources(written: Any, stored: Any) -> list[Any]:
    """Returns the stored item from which each item of a map was read; None for an item that has none."""
    if len(stored) == len(written) and stored.keys() != written.keys():  # keys such as dates were reformatted
        return list(stored.values())
    return [stored.get(key) for key in written]


def _list_sources(written: list[Any], stored: list[Any]) -> list[Any]:
    """Pairs items by their scalar fields, because a set or a validator may have changed their order."""
    objects = [item for item in (*written, *stored) if isinstance(item, dict)]
    if not (stored and objects):
        return stored if len(stored) == len(written) else [None] * len(written)
    names = [name for name in objects[0] if all(type(item.get(name, ())) in SCALARS for item in objects)]

    def signature(item: Any) -> tuple[Any, ...] | None:
        return tuple(item[name] for name in names) if isinstance(item, dict) else None

    unused: defaultdict[Any, deque[int]] = defaultdict(deque)
    for index, item in enumerate(stored):
        unused[signature(item)].append(index)
    found = [queue.popleft() if (queue := unused[signature(item)]) else None for item in written]
    if len(stored) == len(written) and all(source in (None, index) for index, source in enumerate(found)):
        return stored
    if None in found:
        declared = {name for item in written if isinstance(item, dict) for name in item}
        left = [stored[index] for queue in unused.values() for index in queue]
        if any(isinstance(item, dict) and item.keys() - declared for item in left):
            raise Mismatch("a validator both changes and reorders list items that have unknown fields")
    return [None if source is None else stored[source] for source in found]
