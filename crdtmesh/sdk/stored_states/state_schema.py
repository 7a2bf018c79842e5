"""Describes the JSON that a class writes, as the schema of a `StateFormat`."""

import dataclasses
import datetime as dt
import decimal
import enum
import functools
import json
import typing
import uuid
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from crdtmesh.common.field_paths import declared_paths
from crdtmesh.crdts.maps.row_fields import VALUE_KINDS
from crdtmesh.sdk.values.conversions import TEXT_FORMATS, json_value
from crdtmesh.sdk.values.type_hints import (
    bound_field_types,
    class_of,
    extra_items_of,
    has_fields,
    is_typed_dict,
    members_of,
    pydantic_fields,
    takes_further_fields,
)
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import is_model

_NONE: Final = dataclasses.MISSING

_MAPS: Final = (dict, frozendict, Mapping)
_SEQUENCES: Final = (list, set, frozenset, tuple, deque, Sequence)
_CONSTANT_FACTORIES: Final = (list, dict, frozendict, set, frozenset, tuple, str, int, float, bool, decimal.Decimal)
_GENERATED_TYPES: Final = (str, int, float, uuid.UUID, dt.datetime, dt.date, dt.time)

_RIVAL_DEPTH_MAX: Final = 4  # ends the containers of a recursive alias

# Pydantic's types for times, which only constrain the standard ones.
_TIME_TYPE_NAMES: Final = ("AwareDatetime", "NaiveDatetime", "PastDatetime", "FutureDatetime")


class _Field(NamedTuple):
    """A field of a record. `key` is its name in JSON, and `default` is `_NONE` unless it has a plain default."""

    key: str
    hint: Any
    default: Any = _NONE
    factory: Callable[..., Any] | None = None
    is_written: bool = True


def state_schema(annotation: Any, *, requires_only_generated: bool = False) -> dict[str, Any]:
    """Returns the schema of a state's type.

    With `requires_only_generated`, a state is incomplete only if it lacks a field with a generated default.
    """
    writer = _SchemaWriter(requires_only_generated)
    return writer.of(annotation, None) | {"$defs": writer.definitions}


@functools.lru_cache(maxsize=256)
def written_paths(annotation: Any) -> frozenset[str]:
    """Returns the paths of a record's fields, as `crdts.maps.row_fields` reads them."""
    writer = _PathWriter(requires_only_generated=False)
    schema = writer.of(annotation, None) | {"$defs": writer.definitions}
    for number, (record, _) in enumerate(writer._records):
        kind, properties = class_of(record), writer.definitions[str(number)].get("properties", {})
        for key in properties.keys() & getattr(kind, "__optional_keys__", ()):
            properties[key] = {"anyOf": [properties[key], {"properties": {"": {}}}]}
        if takes_further_fields(kind):  # it carries all other fields itself
            properties["*"] = {}
    return declared_paths(json.dumps(schema, default=repr))


def generated_keys(annotation: Any) -> set[str]:
    """Returns the keys of a record's fields whose default factory makes an id, a time or the like."""
    return {field.key for field in _fields(annotation, None) if _is_generated(field)}


def declared_default(annotation: Any, attribute: str) -> Any:
    """Returns the default of a record's field, and may call its factory. It is `MISSING` unless it is a constant."""
    field = dict(zip(bound_field_types(annotation), _fields(annotation, None), strict=True))[attribute]
    if field.factory is None:
        return field.default
    info = pydantic_fields(class_of(annotation)).get(attribute)
    if _is_generated(field) or getattr(info, "default_factory_takes_validated_data", False):
        return _NONE
    default = field.factory()
    return default if default == field.factory() else _NONE


class _SchemaWriter:
    def __init__(self, requires_only_generated: bool) -> None:
        self._requires_only_generated = requires_only_generated
        self._records: list[tuple[Any, bool | None]] = []
        self.definitions: dict[str, Any] = {}

    def of(self, annotation: Any, by_alias: bool | None, outer: tuple[Any, ...] = ()) -> dict[str, Any]:
        """`by_alias` is None outside Pydantic models. The outermost model decides it for all classes within.

        `outer` has the containers around the annotation within its field. Only a recursive alias repeats one.
        """
        members = [self._member(each, by_alias, outer) for each in members_of([annotation]) if each is not type(None)]
        return members[0] if len(members) == 1 else {"anyOf": members}

    def _member(self, annotation: Any, by_alias: bool | None, outer: tuple[Any, ...]) -> dict[str, Any]:
        if annotation in outer:
            return {}
        kind, arguments, outer = class_of(annotation), typing.get_args(annotation), (*outer, annotation)
        if has_fields(kind):
            return self._reference(annotation, _writes_aliases(kind, by_alias))
        if kind in _MAPS and arguments:
            return {"additionalProperties": self.of(arguments[-1], by_alias, outer)}
        if kind in _SEQUENCES and arguments and arguments[1:] in ((), (...,)):
            return {"items": self.of(arguments[0], by_alias, outer)}
        if kind is tuple and arguments:
            return {"prefixItems": [self.of(each, by_alias, outer) for each in arguments]}
        if kind in (int, float):
            return {"type": "number"}
        if getattr(kind, "__name__", "") in _TIME_TYPE_NAMES:
            kind = dt.datetime
        return {"format": TEXT_FORMATS[kind]} if isinstance(kind, type) and kind in TEXT_FORMATS else {}

    def _reference(self, annotation: Any, by_alias: bool | None) -> dict[str, Any]:
        if (annotation, by_alias) not in self._records:
            name = str(len(self._records))
            self._records.append((annotation, by_alias))
            self.definitions[name] = self._record(annotation, by_alias)
        return {"$ref": f"#/$defs/{self._records.index((annotation, by_alias))}"}

    def _record(self, annotation: Any, by_alias: bool | None) -> dict[str, Any]:
        kind = class_of(annotation)
        fields = list(_fields(annotation, by_alias))
        if getattr(kind, "__pydantic_root_model__", False):
            return self.of(fields[0].hint, by_alias)
        if getattr(getattr(kind, "__pydantic_decorators__", None), "model_serializers", None):
            return {}
        properties = {field.key: self.of(field.hint, by_alias) for field in fields}
        schema: dict[str, Any] = {"properties": properties}
        if (extra := extra_items_of(kind)) is not None:
            schema["additionalProperties"] = self.of(extra, by_alias)
        if self._requires_only_generated:
            return schema | {"required": [field.key for field in fields if _is_generated(field)]}
        for field in fields:
            if field.is_written and not computes_fields(kind) and (default := _fixed(field, by_alias)) is not _NONE:
                properties[field.key]["default"] = default
        return schema | {"required": [field.key for field in fields if field.is_written]}


class _PathWriter(_SchemaWriter):
    """Also says which values the map in a union takes, because an object that fits it is read whole."""

    def of(self, annotation: Any, by_alias: bool | None, outer: tuple[Any, ...] = ()) -> dict[str, Any]:
        schema, members = super().of(annotation, by_alias, outer), members_of([annotation])
        return {"anyOf": [schema, _rival_maps(members)]} if "anyOf" in schema else schema


def _rival_maps(members: list[Any], depth: int = 0) -> dict[str, Any]:
    """Returns a schema whose fields are the `VALUE_KINDS` of the maps that can have the place of a record."""
    schema: dict[str, Any] = {}
    if any(has_fields(class_of(each)) for each in members):
        items = members_of(_items_of(members, _MAPS))
        schema["properties"] = {VALUE_KINDS[kind]: {} for item in items for kind in _stored_as(item)}
    for keyword, containers in (("items", _SEQUENCES), ("additionalProperties", _MAPS)):
        if len(items := _items_of(members, containers)) > 1 and depth < _RIVAL_DEPTH_MAX:
            schema[keyword] = _rival_maps(members_of(items), depth + 1)
    return schema


def _items_of(members: list[Any], containers: tuple[type, ...]) -> list[Any]:
    """Returns the type of the items of each member that can be such a container."""
    found = [typing.get_args(each) for each in members if each is Any or class_of(each) in containers]
    return [arguments[-1 if containers is _MAPS else 0] if arguments else Any for arguments in found]


def _stored_as(annotation: Any) -> list[type]:
    """Returns the types of the stored values that can be read as an annotation, which is no union."""
    kind = class_of(annotation)
    if typing.get_origin(annotation) is typing.Literal or (isinstance(kind, type) and issubclass(kind, enum.Enum)):
        return [
            type(each) for each in map(json_value, typing.get_args(annotation) or kind) if type(each) in VALUE_KINDS
        ]
    if annotation is Any:
        return [*VALUE_KINDS]
    if kind in _SEQUENCES:
        return [tuple]
    if kind in _MAPS or has_fields(kind):
        return [dict]
    return [int, float] if kind is float else [kind if kind in VALUE_KINDS else str]


def _writes_aliases(kind: Any, by_alias: bool | None) -> bool | None:
    return payloads.writes_aliases(kind) if by_alias is None and is_model(kind) else by_alias


def _fields(annotation: Any, by_alias: bool | None) -> Iterator[_Field]:
    kind = class_of(annotation)
    if not has_fields(kind):
        return
    by_alias, infos = _writes_aliases(kind, by_alias), pydantic_fields(kind)
    for name, hint in bound_field_types(annotation).items():
        if is_typed_dict(kind):  # a missing key gets no default
            yield _Field(name, hint, is_written=False)
        elif (info := infos.get(name)) is not None:
            key = (info.serialization_alias or name) if by_alias else name
            default = _NONE if info.is_required() or info.default_factory else info.default
            is_conditional = bool(info.exclude or getattr(info, "exclude_if", None))
            is_key_known = by_alias is not None or not info.validation_alias
            yield _Field(key, hint, default, info.default_factory, is_key_known and not is_conditional)
        else:
            field = kind.__dataclass_fields__[name]
            yield _Field(name, hint, field.default, None if field.default_factory is _NONE else field.default_factory)


def computes_fields(kind: Any) -> bool:
    """Whether a class has code that may replace a default by a value that depends on other fields."""
    validators = getattr(kind, "__pydantic_decorators__", None)
    has_validators = validators is not None and bool(validators.model_validators or validators.root_validators)
    return has_validators or hasattr(kind, "__post_init__") or bool(getattr(kind, "__pydantic_post_init__", None))


def _fixed(field: _Field, by_alias: bool | None) -> Any:
    """Returns a field's default as JSON, or `_NONE` unless that is known without running the application's code."""
    factory: Any = field.factory
    if has_fields(factory) and not computes_fields(factory):
        by_alias = _writes_aliases(factory, by_alias)
        parts = {each.key: _fixed(each, by_alias) for each in _fields(factory, by_alias) if each.is_written}
        return _NONE if _NONE in parts.values() or "root" in parts else parts
    default = factory() if factory in _CONSTANT_FACTORIES else field.default
    try:
        if isinstance(default, set | frozenset) and not default:
            return []
        return default if default is _NONE else json_value(default)
    except payloads.PayloadError:
        return _NONE


def _is_generated(field: _Field) -> bool:
    """A constant string, number or time needs no factory, so the factory of such a field makes a new value."""
    factory: Any = field.factory
    if factory is None or factory in _CONSTANT_FACTORIES or not field.is_written:
        return False
    if has_fields(factory):
        return bool(generated_keys(factory))
    code = getattr(factory, "__code__", None)
    is_literal = code is not None and not (code.co_names or code.co_freevars or code.co_argcount)
    return not is_literal and any(each in _GENERATED_TYPES for each in members_of([field.hint]))
