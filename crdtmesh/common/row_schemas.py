"""What the writers of a table declare about its fields: parts of JSON Schema, as in `state_formats`.

Writers know different fields, so declarations are added to each other, keyword by keyword and at any depth.
"""

import json
import re
from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, Final, TypeAlias

from crdtmesh.common.formatted_text import FORMAT_KEYWORDS

Schema: TypeAlias = dict[str, Any]

_CONTAINERS: Final = frozendict({"[]": "items", ".*": "additionalProperties"})
_ITEMS: Final = tuple(_CONTAINERS.values())
_FORMAT_NAMES: Final = frozendict({keyword: name for name, keyword in FORMAT_KEYWORDS.items()} | {"time": "time"})

_PATH: Final = re.compile(r"[^.\[]+(?:\[\]|\.[^.\[]+){1,32}")  # no value is nested deeper
_STEP: Final = re.compile(r"(?=[.\[])")

# The keywords that are stored whole. `required` is not among them, because no host migrates a row.
_PLAIN: Final = ("format", "type", "default", "anyOf", "prefixItems")

# A nested object with more declared members than this is a map whose keys are data, such as prices by article.
_MEMBERS_MAX: Final = 100


def named_schemas(formats: Mapping[str, str], fields: Collection[str] = ()) -> dict[str, Schema]:
    """Returns the schemas for `{"price": "decimal", "lines[].at": "time"}`. Raises `ValueError` for an unknown format.

    `fields` are the names of a class's fields. Without them, a name such as `a.b` is both a field and a path.
    """
    found: dict[str, Schema] = {}
    for path, name in formats.items():
        if not (isinstance(name, str) and name in FORMAT_KEYWORDS):
            raise ValueError(f"expected decimal, time or text as the format of {path!r:.64}, got {name!r:.64}")
        readings = [[path]] if path in fields else [steps_of(path)] if fields else [[path], steps_of(path)]
        for field, *steps in readings:
            schema: Schema = {"format": FORMAT_KEYWORDS[name]}
            for step in reversed(steps):
                schema = {_CONTAINERS[step]: schema} if step in _CONTAINERS else {"properties": {step[1:]: schema}}
            found[field] = merged(found.get(field, {}), schema)
    return found


def steps_of(path: str) -> list[str]:
    """Splits a path into its field and its steps: `.name` for a member, `[]` for items, and `.*` for a map's values."""
    return _STEP.split(path) if _PATH.fullmatch(path) else [path]


def has_path(row: Mapping[str, Any], path: str) -> bool:
    """Whether a row has a field with this name, or a value at this path."""
    field, *steps = steps_of(path)
    found = [row[field]] if field in row else []
    for step in steps:
        if step == "[]":
            found = [item for each in found if isinstance(each, list | tuple) for item in each]
        else:
            objects = [each for each in found if isinstance(each, Mapping)]
            found = [each[name] for each in objects for name in each if step in (".*", f".{name}")]
    return path in row or bool(found)


def formats_in(schemas: Mapping[str, Schema]) -> dict[str, str]:
    """Returns the inverse of `named_schemas`: `decimal`, `time` or `text` for each path that is declared so."""
    found: dict[str, str] = {}
    for path, schema in schemas.items():
        if name := _FORMAT_NAMES.get(schema.get("format", "")):
            found[path] = name
        parts = {f"{path}.{member}": part for member, part in schema.get("properties", {}).items()}
        found |= formats_in(parts | {path + step: schema[key] for step, key in _CONTAINERS.items() if key in schema})
    return found


def merged(old: Schema, new: Schema) -> Schema:
    """Returns a field's schema with the keywords of another. The format `text` cancels all earlier types.

    Raises:
        AttributeError, TypeError: `new` is not a schema.
    """
    if new.get("format") == "text":
        old = {key: old[key] for key in old.keys() & {"default"}}
    found = old | {key: new[key] for key in _PLAIN if key in new}
    if "format" in found:
        found.pop("anyOf", None)
    for key in _ITEMS:
        if key in new and (part := merged(old.get(key, {}), new[key])):
            found[key] = part
    members = dict(old.get("properties", {}))
    for name, schema in new.get("properties", {}).items():
        if part := merged(members.get(name, {}), schema):
            members[name] = part
    return _with_members(found, members) if members else found


def _with_members(schema: Schema, members: dict[str, Schema]) -> Schema:
    """Adds the members of an object. Those of a map share one schema, so that a declaration does not grow with data."""
    common = schema.get("additionalProperties")
    if common is None and len(members) > _MEMBERS_MAX:
        ((text, count),) = Counter(json.dumps(each, sort_keys=True) for each in members.values()).most_common(1)
        if count > _MEMBERS_MAX and '"default"' not in text and '"format"' in text:
            common = schema["additionalProperties"] = json.loads(text)
    schema["properties"] = {name: each for name, each in members.items() if each != common}
    return schema


def keywords(schema: Schema, path: tuple[str, ...] = ()) -> dict[tuple[str, ...], Any]:
    """Returns the value of each keyword in a result of `merged`, by its path."""
    found = {(*path, key): schema[key] for key in _PLAIN if key in schema}
    for key in _ITEMS:
        if key in schema:
            found |= keywords(schema[key], (*path, key))
    for name, part in schema.get("properties", {}).items():
        found |= keywords(part, (*path, "properties", name))
    return found
