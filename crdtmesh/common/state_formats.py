"""The format in which a release writes an actor's state. It tells readers without classes whether a state is current.

A host declares it as JSON: `{"url": ..., "schema": ...}`. The type URL has the versions (`state_versions`). The schema
is a JSON Schema, of which only the structure is used, with these meanings:

- `default`: the value that a host gives a missing field, if that is always the same.
- `required`: the fields that a host always writes. A state that lacks one without a `default` needs a host.
- `format`: `decimal`, `date-time` and `time` mark strings that SQL compares by value.
"""

import functools
import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from crdtmesh.common.state_versions import nested_versions, state_version

FORMAT_BYTES_MAX: Final = 64 * 1024
"""Limits one format, because nodes announce it to their peers. That is enough for about a thousand fields."""

DECIMAL: Final = "decimal"
TIME: Final = "time"
NUMBER: Final = "number"

_KINDS: Final = {"decimal": DECIMAL, "date-time": TIME, "time": TIME, "integer": NUMBER, "number": NUMBER}


@dataclass(eq=False)
class Shape:
    """The structure of one part of a state. A recursive class gives a cycle.

    Attributes:
        kind: DECIMAL, TIME or NUMBER for such a scalar; otherwise empty.
        items: the shape of the items of a list or map.
        alternatives: the members of a union, without null.
        positions: the shapes of a tuple's items.
    """

    kind: str = ""
    fields: dict[str, Shape] = field(default_factory=dict)
    required: set[str] = field(default_factory=set)
    defaults: dict[str, Any] = field(default_factory=dict)
    items: Shape | None = None
    alternatives: list[Shape] = field(default_factory=list)
    positions: list[Shape] = field(default_factory=list)

    def reachable(self, *, enters_tuples: bool = False) -> list[Shape]:
        """Returns this shape and all shapes within it. Earlier hosts do not describe the items of tuples."""
        found, seen = [self], {self}
        for shape in found:
            positions = shape.positions if enters_tuples else []
            for part in (*shape.fields.values(), shape.items, *shape.alternatives, *positions):
                if part is not None and part not in seen:
                    seen.add(part)
                    found.append(part)
        return found

    def part(self, key: str | int) -> Shape | None:
        """Returns the shape of a field, of a map's value or of a list's item, if that is known."""
        if isinstance(key, str):
            return self.fields.get(key, self.items)
        return self.positions[key] if key < len(self.positions) else self.items

    @property
    def members(self) -> list[Shape]:
        """The members of a union, or else the shape itself."""
        return self.alternatives or [self]

    @functools.cached_property
    def has_decimals(self) -> bool:
        """Whether it is a decimal, or has one at any depth."""
        return any(each.kind == DECIMAL for each in self.reachable(enters_tuples=True))

    @property
    def is_container(self) -> bool:
        """Whether it describes an object or a list."""
        return bool(self.fields or self.items or self.alternatives)


class Presented(NamedTuple):
    """A stored value with the defaults of its missing fields. If it is outdated, only a host can tell the rest."""

    value: Any
    is_outdated: bool


class StateFormat:
    """A release's format of one state. See `parse_format`. Two are equal if they were declared alike."""

    def __init__(self, type_url: str, schema: Any) -> None:
        self.type_url = type_url
        self._schema = schema
        self.shape = _ShapeReader(schema).read(schema)
        self._names = frozenset(name for shape in self.shape.reachable() for name in shape.fields)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, StateFormat) and (self.type_url, self._schema) == (other.type_url, other._schema)

    def __hash__(self) -> int:
        return hash(self.type_url)

    @property
    def identity(self) -> tuple[object, ...]:
        """Equal for two releases that have the same migrations and the same fields, in whatever language."""
        fields = frozenset(frozenset(shape.fields) for shape in self.shape.reachable() if shape.fields)
        return state_version(self.type_url), tuple(nested_versions(self.type_url)), fields

    def has_versions_of(self, type_url: str) -> bool:
        """Whether a state has passed exactly this release's upcasters, apart from those of fields that it lacks."""
        if type_url == self.type_url:
            return True
        ours = {each.name: each.version for each in nested_versions(self.type_url)}
        stored = nested_versions(type_url)
        read = {each.name: each.version for each in stored if each.name in ours or each.is_read_by(self._names)}
        return read == ours and state_version(type_url) == state_version(self.type_url)

    def present(self, type_url: str, value: Any) -> Presented:
        """Applies defaults to a copy of a decoded state. Returns `value` itself if it lacks none, or has to migrate.

        `type_url` is empty for the value of a CRDT, which has no version.
        """
        if type_url and not self.has_versions_of(type_url):
            return Presented(value, is_outdated=True)
        try:
            return _completed(self.shape, value)
        except RecursionError:
            return Presented(value, is_outdated=True)

    def is_current(self, type_url: str, value: Any) -> bool:
        """Whether a decoded state is stored just as this release reads it."""
        presented = self.present(type_url, value)
        return presented.value is value and not presented.is_outdated

    def declares(self, steps: list[str]) -> bool:
        """Whether the release has the field at the end of these field names, counted from the top of the state."""
        shapes = [self.shape]
        for step in steps:
            shapes = [record.fields[step] for shape in shapes for record in _records(shape) if step in record.fields]
        return bool(shapes)

    def column_kind(self, name: str) -> str:
        """Returns the `Shape.kind` of a field of the state itself, of a map's entry, or of a state that is a scalar."""
        return (self.shape.fields.get(name) or self.shape.items or self.shape).kind

    def field_kinds(self) -> Iterator[tuple[str, str]]:
        """Yields the name and the `Shape.kind` of each field at any depth."""
        for shape in self.shape.reachable():
            yield from ((name, part.kind) for name, part in shape.fields.items())


@functools.lru_cache(256)
def parse_format(text: str) -> StateFormat | None:
    """Parses a host's declaration. Returns None if it is empty, too large or malformed."""
    if len(text) > FORMAT_BYTES_MAX:
        return None
    try:
        declared = json.loads(text)
        return StateFormat(str(declared["url"]), declared["schema"])
    except AttributeError, LookupError, TypeError, ValueError, RecursionError:
        return None


def formats_differ(texts: list[str]) -> bool:
    """Whether the hosts that have declared these formats would write a state differently."""
    return len({found and found.identity for found in map(parse_format, texts)}) > 1


class _ShapeReader:
    """Converts a JSON Schema. Each definition is converted once, so the work is linear."""

    def __init__(self, root: Any) -> None:
        self._root = root
        self._referenced: dict[str, Shape] = {}

    def read(self, schema: Any) -> Shape:
        if not isinstance(schema, dict):
            return Shape()
        if "$ref" in schema:
            return self._follow(schema["$ref"])
        members = schema.get("anyOf") or schema.get("oneOf") or ()
        shapes = [self.read(each) for each in members if each != {"type": "null"}]
        return shapes[0] if len(shapes) == 1 else self._fill(Shape(alternatives=shapes), schema)

    def _follow(self, reference: str) -> Shape:
        if reference not in self._referenced:
            target = self._root
            for step in reference.split("/")[1:]:
                target = target.get(step, {})
            shape = self._referenced[reference] = Shape()
            vars(shape).update(vars(self.read(target)))
        return self._referenced[reference]

    def _fill(self, shape: Shape, schema: dict[str, Any]) -> Shape:
        shape.kind = _KINDS.get(str(schema.get("format"))) or _KINDS.get(str(schema.get("type")), "")
        for name, part in schema.get("properties", {}).items():
            shape.fields[name] = self.read(part)
            if isinstance(part, dict) and "default" in part:
                shape.defaults[name] = part["default"]
        shape.required.update(map(str, schema.get("required", ())))
        items = schema.get("items", schema.get("additionalProperties"))
        if isinstance(items, dict):
            shape.items = self.read(items)
        shape.positions = list(map(self.read, schema.get("prefixItems", ())))
        for part in map(self.read, schema.get("allOf", ())):
            shape.fields = part.fields | shape.fields
            shape.defaults = part.defaults | shape.defaults
            shape.required |= part.required
        return shape


def _records(shape: Shape) -> list[Shape]:
    """Returns a shape and the shapes of its items and alternatives, without entering any field."""
    found = [shape]
    for each in found:
        found += [part for part in (each.items, *each.alternatives) if part is not None and part not in found]
    return found


def _completed(shape: Shape, value: Any) -> Presented:
    if not (shape.is_container and isinstance(value, Mapping | list | tuple)):
        return Presented(value, is_outdated=False)
    if shape.alternatives:  # only a host can tell which member an incomplete object is
        outcomes = [_completed(each, value) for each in shape.alternatives if each.is_container]
        is_complete = not outcomes or any(each.value is value and not each.is_outdated for each in outcomes)
        return Presented(value, is_outdated=not is_complete)
    is_object = isinstance(value, Mapping)
    changed: dict[Any, Any] = {}
    is_outdated = False
    parts: Iterable[tuple[Any, Any]] = value.items() if isinstance(value, Mapping) else enumerate(value)
    for key, item in parts:
        part = shape.fields.get(key, shape.items)
        if part is not None and part.is_container:
            presented = _completed(part, item)
            is_outdated = is_outdated or presented.is_outdated
            if presented.value is not item:
                changed[key] = presented.value
    if is_object:
        changed |= {name: default for name, default in shape.defaults.items() if name not in value}
        is_outdated = is_outdated or any(name not in value and name not in changed for name in shape.required)
    if not changed:
        return Presented(value, is_outdated)
    if isinstance(value, Mapping):
        return Presented({**value, **changed}, is_outdated)
    return Presented([changed.get(index, item) for index, item in enumerate(value)], is_outdated)
