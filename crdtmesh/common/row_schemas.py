"""What the writers of a table declare about its fields: parts of JSON Schema, as in `state_formats`.

Writers know different fields, so declarations are added to each other, keyword by keyword and at any depth.
"""

import json
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final, TypeAlias

from crdtmesh.common.formatted_text import FORMAT_KEYWORDS

Schema: TypeAlias = dict[str, Any]

_ITEMS: Final = ("items", "additionalProperties")
# The keywords that are stored whole. `required` is not among them, because no host migrates a row.
_PLAIN: Final = ("format", "type", "default", "anyOf", "prefixItems")

# A nested object with more declared members than this is a map whose keys are data, such as prices by article.
_MEMBERS_MAX: Final = 100


def named_schemas(formats: Mapping[str, str]) -> dict[str, Schema]:
    """Returns the schemas for `{"price": "decimal"}`. Raises `ValueError` for an unknown format."""
    for field, name in formats.items():
        if not (isinstance(name, str) and name in FORMAT_KEYWORDS):
            raise ValueError(f"expected decimal, time or text as the format of {field!r:.64}, got {name!r:.64}")
    return {field: {"format": FORMAT_KEYWORDS[name]} for field, name in formats.items()}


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
