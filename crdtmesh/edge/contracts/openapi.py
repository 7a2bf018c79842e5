"""OpenAPI document of users' `.proto` services: their HTTP bindings, and unary Connect calls with JSON. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from google.protobuf.descriptor import Descriptor, EnumDescriptor, FieldDescriptor, MethodDescriptor

from crdtmesh.edge.contracts.fields import GOOGLES
from crdtmesh.edge.contracts.transcoding import JSON_TYPE, Binding, Transcoding

_VERSION: Final = "3.1.0"
_ANY_VERB: Final = ("get", "put", "post", "delete", "patch")
_VERBS: Final = frozenset((*_ANY_VERB, "head", "options", "trace"))  # OpenAPI cannot express others
_BODY: Final = "google.api.HttpBody"
_PARAMETER: Final = re.compile(r"\{([^{}]*)\}")
# How deeply query parameters may name nested fields. A limit is needed because messages may be recursive.
_DEPTH_MAX: Final = 3
# Well-known types whose JSON is an object or an array, which a query parameter cannot carry.
_NOT_IN_QUERIES: Final = frozenset({"Any", "Empty", "ListValue", "Struct"})

_F = FieldDescriptor
_INTEGERS: Final = {_F.CPPTYPE_INT32, _F.CPPTYPE_UINT32}
# 64-bit integers do not fit a JavaScript number, so JSON has them as strings. Numbers are accepted too.
_LARGE: Final = {_F.CPPTYPE_INT64, _F.CPPTYPE_UINT64}
_NUMBERS: Final = {_F.CPPTYPE_DOUBLE, _F.CPPTYPE_FLOAT}

# Plural endings and their singular.
_ENDINGS: Final = (("ies", "y"), ("ves", "f"), ("sses", "ss"), ("xes", "x"), ("ches", "ch"), ("ss", "ss"), ("s", ""))

_TEXT: Final = {"type": "string"}
_LARGE_INTEGER: Final = {"type": ["string", "integer"], "format": "int64"}
_BYTES: Final = {"type": "string", "contentEncoding": "base64"}
_NUMBER: Final = {"type": ["number", "string"], "description": 'a number, "NaN", "Infinity" or "-Infinity"'}
# JSON schemas of the well-known types. A type that is not listed may have any JSON.
_KNOWN: Final[Mapping[str, dict[str, Any]]] = {
    "Timestamp": {"type": "string", "format": "date-time"},
    "Duration": {"type": "string", "examples": ["1.5s"]},
    "FieldMask": _TEXT,
    "Struct": {"type": "object", "additionalProperties": True},
    "ListValue": {"type": "array"},
    "Empty": {"type": "object"},
    "Any": {"type": "object", "properties": {"@type": _TEXT}, "additionalProperties": True},
    "StringValue": _TEXT,
    "BoolValue": {"type": "boolean"},
    "BytesValue": _BYTES,
    "Int32Value": {"type": "integer"},
    "UInt32Value": {"type": "integer"},
    "Int64Value": _LARGE_INTEGER,
    "UInt64Value": _LARGE_INTEGER,
    "FloatValue": _NUMBER,
    "DoubleValue": _NUMBER,
}
_ERROR: Final = {
    "description": "the call failed; the header crdtmesh-outcome has its outcome",
    "content": {
        JSON_TYPE: {
            "schema": {
                "type": "object",
                "properties": {"code": {}, "message": _TEXT, "details": {"type": "array", "items": {}}},
                "required": ["code"],
            }
        }
    },
}


def document(transcoding: Transcoding, methods: Mapping[str, MethodDescriptor], *, title: str) -> dict[str, Any]:
    """Returns the OpenAPI document, as plain values.

    Args:
        methods: the methods by their gRPC path, at which Connect serves them with JSON.
    """
    schemas = _Schemas()
    paths: dict[str, dict[str, Any]] = {}
    shapes: dict[str, str] = {}
    paging = {view.method: _paging_headers(view.page_size) for view in transcoding.views.views if view.page_size}
    for binding in transcoding.bindings:
        path, parameters = _path(binding)
        # OpenAPI treats paths that differ only in parameter names as one path. The first path's names are used.
        path = shapes.setdefault(_PARAMETER.sub("{}", path), path)
        parameters = [{**each, "name": name} for name, each in zip(_PARAMETER.findall(path), parameters, strict=True)]
        parameters += paging.get(binding.method.full_name, ())
        for verb in _ANY_VERB if binding.verb == "*" else {binding.verb.lower()} & _VERBS:
            paths.setdefault(path, {}).setdefault(verb, _bound(binding, parameters, verb, schemas))
    for path, method in methods.items():
        if not method.client_streaming and not method.server_streaming:
            operation = _operation(method, f"{method.full_name}.connect")
            if method.full_name in paging:
                operation["parameters"] = paging[method.full_name]
            # The body is required: without one, clients send no content type, which identifies a Connect call.
            operation["requestBody"] = {**_content(schemas.of(method.input_type)), "required": True}
            operation["responses"] = _responses(method, schemas.of(method.output_type))
            paths.setdefault(path, {}).setdefault("post", operation)
    made = {"openapi": _VERSION, "info": {"title": title, "version": "1"}, "paths": paths}
    return {**made, "components": {"schemas": schemas.found}} if schemas.found else made


class _Schemas:
    """The messages that a document mentions, by full name."""

    def __init__(self) -> None:
        self.found: dict[str, Any] = {}

    def of(self, kind: Descriptor) -> dict[str, Any]:
        """The schema of a message, or a reference to it."""
        if kind.full_name.startswith(GOOGLES):
            return dict(_KNOWN.get(kind.name, {}))
        if kind.full_name not in self.found:
            self.found[kind.full_name] = {}  # a placeholder, because the message may be recursive
            properties = {field.json_name: self.field(field) for field in kind.fields}
            made = self.found[kind.full_name] = {"type": "object", "properties": properties}
            if required := [field.json_name for field in kind.fields if field.is_required]:
                made["required"] = required
        return {"$ref": f"#/components/schemas/{kind.full_name}"}

    def field(self, field: FieldDescriptor) -> dict[str, Any]:
        """The schema of a field."""
        kind = field.message_type
        if kind is not None and kind.GetOptions().map_entry:
            return {"type": "object", "additionalProperties": self.field(kind.fields_by_name["value"])}
        one = self._one(field)
        return {"type": "array", "items": one} if field.is_repeated else one

    def _one(self, field: FieldDescriptor) -> dict[str, Any]:
        if field.message_type is not None:
            return self.of(field.message_type)
        if field.enum_type is not None:
            return _enum(field.enum_type)
        kind = field.cpp_type
        if kind in _INTEGERS:
            return {"type": "integer"}
        if kind in _LARGE:
            return dict(_LARGE_INTEGER)
        if kind in _NUMBERS:
            return dict(_NUMBER)
        if kind == _F.CPPTYPE_BOOL:
            return {"type": "boolean"}
        return dict(_BYTES if field.type == _F.TYPE_BYTES else _TEXT)


def _enum(kind: EnumDescriptor) -> dict[str, Any]:
    if kind.full_name == f"{GOOGLES}NullValue":
        return {"type": "null"}
    return {"type": "string", "enum": [value.name for value in kind.values]}


def _path(binding: Binding) -> tuple[str, list[dict[str, Any]]]:
    """Returns an OpenAPI path and a parameter for each wildcard: `{name=shelves/*}` becomes `shelves/{shelf}`."""
    parameters: dict[str, dict[str, Any]] = {}

    def parameter(name: str) -> str:
        while name in parameters:
            name += "_"
        parameters[name] = {"name": name, "in": "path", "required": True, "schema": dict(_TEXT)}
        return f"{{{name}}}"

    def part(found: re.Match[str]) -> str:
        field, inner = found["field"], found["inner"]
        if field is None:
            return parameter(f"segment{len(parameters) + 1}")
        if inner in (None, "*", "**"):
            return parameter(field)
        segments = inner.split("/")
        for at, segment in enumerate(segments):
            if segment.startswith("*"):
                segments[at] = parameter(_singular(inner.split("/")[at - 1]) if at else field)
        return "/".join(segments)

    text = re.sub(r"\{(?P<field>[^={}]+)(?:=(?P<inner>[^{}]+))?\}|\*\*?", part, binding.template.text)
    return text, [*parameters.values()]


def _singular(collection: str) -> str:
    """Returns the singular of a collection's name, such as `shelf` for `shelves`."""
    for plural, singular in _ENDINGS:
        if collection.endswith(plural):
            return (collection.removesuffix(plural) + singular) or collection
    return collection.strip("*{}") or "segment"


def _bound(binding: Binding, parameters: Iterable[dict[str, Any]], verb: str, schemas: _Schemas) -> dict[str, Any]:
    """Returns the OpenAPI operation for one HTTP binding of a method."""
    method = binding.method
    operation = _operation(method, f"{method.full_name}.{verb}.{binding.template.text}")
    operation["parameters"] = list(parameters)
    if binding.body != "*":
        operation["parameters"] += [
            each
            for each in _query(method.input_type, schemas)
            if each["name"] not in binding.template.fields and each["name"].partition(".")[0] != binding.body
        ]
    if binding.takes_bytes:
        operation["requestBody"] = {"content": {"*/*": {}}}
    elif binding.body:
        taken = method.input_type
        operation["requestBody"] = _content(
            schemas.of(taken) if binding.body == "*" else schemas.field(taken.fields_by_name[binding.body])
        )
    field = method.output_type.fields_by_name.get(binding.response_body)
    given = method.output_type if field is None else field.message_type
    if given is not None and given.full_name == _BODY:
        operation["responses"] = _responses(method, None)
    elif field is None:
        operation["responses"] = _responses(method, schemas.of(method.output_type))
    else:
        schema = schemas.field(field)
        # If the field is unset, the response is `null`.
        operation["responses"] = _responses(
            method, {"anyOf": [schema, {"type": "null"}]} if field.has_presence else schema
        )
    return operation


def _paging_headers(page_size: int) -> list[dict[str, Any]]:
    """Returns the header parameters that select a page of a view with this default page size."""
    # The node also accepts `page_size`, but proxies such as nginx drop headers with an underscore.
    headers = (("page", "the number of the page", 1), ("page-size", "the number of rows in a page", page_size))
    return [
        {
            "name": name,
            "in": "header",
            "description": description,
            "schema": {"type": "integer", "minimum": 1, "default": default},
        }
        for name, description, default in headers
    ]


def _operation(method: MethodDescriptor, name: str) -> dict[str, Any]:
    return {"operationId": name, "tags": [method.containing_service.full_name]}


def _content(schema: dict[str, Any]) -> dict[str, Any]:
    return {"content": {JSON_TYPE: {"schema": schema}}}


def _responses(method: MethodDescriptor, schema: dict[str, Any] | None) -> dict[str, Any]:
    """Returns the responses of a method. Without a schema, any body is allowed."""
    if schema is None:
        content: dict[str, Any] = {"*/*": {}}
    elif method.server_streaming:
        # One JSON message per line, or server-sent events with one JSON message as their data.
        content = {"application/x-ndjson": {"schema": schema}, "text/event-stream": {"schema": dict(_TEXT)}}
    else:
        content = {JSON_TYPE: {"schema": schema}}
    return {"200": {"description": method.output_type.name, "content": content}, "default": _ERROR}


def _query(kind: Descriptor, schemas: _Schemas, prefix: str = "", depth: int = 1) -> Iterator[dict[str, Any]]:
    """Yields the query parameters for a message's fields, including nested fields."""
    for field in kind.fields:
        inner = field.message_type
        if inner is None or inner.full_name.startswith(GOOGLES):
            if inner is None or inner.name not in _NOT_IN_QUERIES:
                yield {"name": prefix + field.name, "in": "query", "schema": schemas.field(field)}
        elif not field.is_repeated and depth < _DEPTH_MAX:
            yield from _query(inner, schemas, f"{prefix}{field.name}.", depth + 1)
