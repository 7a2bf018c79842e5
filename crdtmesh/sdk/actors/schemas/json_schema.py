"""Generates JSON Schemas for the argument and result of each action from its annotations.

A host sends the schemas with its registration. They are used for input forms, OpenAPI and TypeScript types. They do not
validate calls; `binding` does that.
"""

import dataclasses
import enum
import inspect
import json
import re
import types
import typing
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterator, Mapping
from typing import Any, Final, Literal, Union

from crdtmesh.sdk.actors.method_hints import hints_of
from crdtmesh.sdk.actors.method_signature import signature_of
from crdtmesh.sdk.actors.system import ActionSpec, System
from crdtmesh.sdk.values.checks import required_keys
from crdtmesh.sdk.values.conversions import TEXT_FORMATS, json_value
from crdtmesh.sdk.values.type_aliases import resolved_hints
from crdtmesh.sdk.values.type_hints import extra_items_of, is_typed_dict
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from crdtmesh.wire.model_notes import is_model

# Limit on the total size of a system's schemas, because they are sent to the node in one message. Further actions get
# no schema.
_SIZE_BYTES_MAX: Final = 512 * 1024

_PLAIN: Final[Mapping[Any, dict[str, Any]]] = {
    str: {"type": "string"},
    bool: {"type": "boolean"},
    int: {"type": "integer"},
    float: {"type": "number"},
    bytes: {"type": "string", "contentEncoding": "base64"},
    None: {"type": "null"},
    type(None): {"type": "null"},
}
_LISTS: Final = (list, set, frozenset, tuple)


def action_schemas(system: System) -> list[actors_pb2.ActionSchema]:
    """Returns the schemas of a system's actions, up to the size limit. Skips actions whose schema cannot be built."""
    found: list[actors_pb2.ActionSchema] = []
    size_bytes = 0
    for spec in system.actors.values():
        for action in spec.actions.values():
            try:
                schema = _action_schema(spec.name, action)
            except Exception:  # noqa: S112 - annotations are anybody's code; the action runs without a schema
                continue
            size_bytes += schema.ByteSize()
            if size_bytes > _SIZE_BYTES_MAX:
                return found
            found.append(schema)
    return found


def _action_schema(actor: str, action: ActionSpec) -> actors_pb2.ActionSchema:
    return actors_pb2.ActionSchema(
        actor=actor,
        action=action.name,
        argument=Definitions().text(lambda found: argument_of(action, found)),
        answer=Definitions().text(lambda found: answer_of(action, found)),
        summary=summary_of(action.call),
        reads_requests=action.reads_requests,
    )


def summary_of(documented: object) -> str:
    """The first line of a docstring."""
    return inspect.cleandoc(documented.__doc__ or "").partition("\n")[0]


def argument_of(action: ActionSpec, found: Definitions) -> dict[str, Any] | None:
    """Returns the JSON Schema of an action's argument, or None if the action has no parameter.

    A single parameter gives its own schema, with its name as the title. Several parameters give an object.
    """
    hints = hints_of(action.call)

    def field(parameter: inspect.Parameter) -> dict[str, Any]:
        hint = hints.get(parameter.name, Any)
        if typing.get_origin(hint) in (AsyncIterable, AsyncIterator):
            (hint,) = typing.get_args(hint)  # one request of the stream
        schema = {**found.of(hint), "title": parameter.name}
        return schema if parameter.default is parameter.empty else schema | _default(parameter.default)

    declared = list(signature_of(action.call).parameters.values())[2:]
    if len(declared) <= 1:
        return field(declared[0]) if declared else None
    return {
        "type": "object",
        "properties": {each.name: field(each) for each in declared},
        "required": [each.name for each in declared if each.default is each.empty],
        "additionalProperties": False,
    }


def answer_of(action: ActionSpec, found: Definitions) -> dict[str, Any] | None:
    """Returns the schema of an action's result, or of each item if it streams. Returns None for `-> None`."""
    answer = hints_of(action.call).get("return", Any)
    if action.is_stream:
        answer = next(iter(typing.get_args(answer)), Any)
    return None if answer in (None, type(None)) else found.of(answer)


def _default(value: Any) -> dict[str, Any]:
    if isinstance(value, (enum.Enum, *TEXT_FORMATS)):
        return {"default": json_value(value)}
    is_plain = value is None or isinstance(value, str | int | float | bool)
    return {"default": value if is_plain else None}


class Definitions:
    """Converts annotations to schemas, and collects the class definitions that they refer to.

    Args:
        place: the prefix of references, which is the location of `found` in the document.

    Attributes:
        found: the classes that the schemas mention, by name.
    """

    def __init__(self, place: str = "#/$defs/") -> None:
        self._place = place
        self._names: dict[type | tuple[str, str], str] = {}
        self.found: dict[str, dict[str, Any]] = {}

    def text(self, make: Callable[[Definitions], dict[str, Any] | None]) -> str:
        """Returns the schema from `make` with its definitions as JSON text, or "" if there is no schema."""
        schema = make(self)
        if schema is None:
            return ""
        return json.dumps({**schema, "$defs": self.found} if self.found else schema, allow_nan=False)

    def of(self, hint: Any) -> dict[str, Any]:
        """Returns the schema of an annotation. For a type without a known JSON format, it accepts anything."""
        if isinstance(hint, type | None) and hint in _PLAIN:
            return dict(_PLAIN[hint])
        origin, arguments = typing.get_origin(hint), typing.get_args(hint)
        if origin is Literal:
            return {"enum": [json_value(each) for each in arguments if isinstance(each, str | int | enum.Enum | None)]}
        if origin is Union or origin is types.UnionType:
            return {"anyOf": [self.of(each) for each in arguments]}
        if hint in _LISTS or origin in _LISTS:
            if origin is tuple and arguments[-1] is not Ellipsis:
                count = len(arguments)
                items = {"prefixItems": [self.of(each) for each in arguments]}
                return {"type": "array", **items, "minItems": count, "maxItems": count}
            return {"type": "array", "items": self.of(arguments[0]) if arguments else {}}
        if (origin or hint) in (dict, frozendict):
            return {"type": "object", "additionalProperties": self.of(arguments[1]) if arguments else {}}
        if isinstance(hint, typing.NewType):
            return self.of(hint.__supertype__)
        return self._of_class(hint) if isinstance(hint, type) else {}

    def _of_class(self, kind: type) -> dict[str, Any]:
        if kind in TEXT_FORMATS:
            return {"type": "string", "format": TEXT_FORMATS[kind]}
        if issubclass(kind, enum.Flag):  # any combination of its members
            return {"type": "integer"}
        if issubclass(kind, enum.Enum):
            return {"enum": [json_value(member) for member in kind]}
        if kind not in self._names:
            if is_model(kind):
                self._add_model(kind)
            elif is_typed_dict(kind) or dataclasses.is_dataclass(kind):
                self._add_fields(kind)
            else:
                return {}
        return {"$ref": f"{self._place}{self._names[kind]}"}

    def _reserve(self, wanted: str) -> str:
        name = next(each for each in _numbered(re.sub(r"\W", "_", wanted)) if each not in self.found)
        self.found[name] = {}
        return name

    def _add_fields(self, kind: type) -> None:
        name = self._names[kind] = self._reserve(kind.__name__)
        hints = resolved_hints(kind)
        if is_typed_dict(kind):
            required = required_keys(kind)
        else:
            fields = [field for field in dataclasses.fields(kind) if field.init]
            hints = {field.name: hints[field.name] for field in fields}
            required = [field.name for field in fields if _is_required(field)]
        properties = {field: self.of(hint) for field, hint in hints.items()}
        self.found[name] = {"type": "object", "properties": properties, "required": required}
        if (extra := extra_items_of(kind)) is not None:
            self.found[name]["additionalProperties"] = self.of(extra)

    def _add_model(self, kind: Any) -> None:
        """Adds the schema that Pydantic generates for a model, and the schemas of its nested classes that are new."""
        schema = kind.model_json_schema(ref_template="{model}")
        inner = schema.pop("$defs", {})
        # for a recursive model, Pydantic returns only a `$ref` into the definitions
        root = schema.get("$ref") or kind.__name__
        inner.setdefault(root, schema)
        keys = {name: (name, json.dumps(_reachable(name, inner), default=repr)) for name in inner}
        new = [name for name in inner if keys[name] not in self._names]
        self._names.update({keys[name]: self._reserve(name) for name in new})
        places = {name: f"{self._place}{self._names[key]}" for name, key in keys.items()}
        for name in new:
            self.found[self._names[keys[name]]] = _placed(inner[name], places)
        self._names[kind] = self._names[keys[root]]


def _reachable(name: str, definitions: Mapping[str, Any]) -> list[Any]:
    """Returns a definition and all definitions that it refers to.

    Comparing these lists tells whether two classes with the same name have the same schema.
    """
    names = [name]
    for each in names:
        text = json.dumps(definitions[each], default=repr)
        names += [other for other in sorted(definitions) if other not in names and f'"$ref": "{other}"' in text]
    return [definitions[each] for each in names]


def _placed(schema: Any, places: Mapping[str, str]) -> Any:
    """Returns a copy of a schema in which each `$ref` is replaced by its new target from `places`.

    Pydantic's `discriminator` entries are dropped, because they also hold references.
    """
    if isinstance(schema, list):
        return [_placed(each, places) for each in schema]
    if not isinstance(schema, dict):
        return schema
    return {
        key: places.get(value, value) if key == "$ref" and isinstance(value, str) else _placed(value, places)
        for key, value in schema.items()
        if not (key == "discriminator" and "oneOf" in schema)
    }


def _numbered(name: str) -> Iterator[str]:
    yield name
    number = 2
    while True:
        yield f"{name}{number}"
        number += 1


def _is_required(field: dataclasses.Field[Any]) -> bool:
    return field.default is dataclasses.MISSING and field.default_factory is dataclasses.MISSING
