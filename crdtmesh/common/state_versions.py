"""The version of an opaque state: the number of migrations that have been applied to it.

It is the host name of the state's type URL, as in `v2.state.crdtmesh/spawn.JSONType`. Readers identify a type by the
part after the last slash, so they are not affected, and the version accompanies every copy of the state, such as a
revision, a base snapshot or a backup.

The versions of nested classes are path segments, as in `v0.state.crdtmesh/Line:1:lines,saved/spawn.JSONType`.
"""

import re
from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from typing import Final, NamedTuple
from urllib.parse import quote_plus, unquote_plus

_VERSIONED: Final = re.compile(r"v([0-9]{1,9})\.state\.crdtmesh/")
_NESTED: Final = re.compile(r"/([^/:]+):([0-9]{1,9}):([^/]*)(?=/)")


class NestedVersion(NamedTuple):
    """The version of a class within a state. `fields` are the names of the fields that hold its objects."""

    name: str
    version: int
    fields: tuple[str, ...]

    def is_read_by(self, field_names: AbstractSet[str]) -> bool:
        """Whether a release that declares these fields may see the objects of this class."""
        return not (self.fields and field_names and field_names.isdisjoint(self.fields))


def state_version(type_url: str) -> int:
    """Returns the version in a state's type URL; 0 if it has none."""
    found = _VERSIONED.match(type_url)
    return int(found[1]) if found else 0


def nested_versions(type_url: str) -> list[NestedVersion]:
    """Returns the versions of nested classes in a state's type URL."""
    return [
        NestedVersion(unquote_plus(name), int(version), tuple(unquote_plus(each) for each in fields.split(",") if each))
        for name, version, fields in _NESTED.findall(type_url)
    ]


def versioned_url(type_url: str, version: int, nested: Sequence[NestedVersion] = ()) -> str:
    """Returns the type URL for a state of this type and these versions."""
    if not (version or nested):
        return type_url
    segments = [f"{quote_plus(each.name)}:{each.version}:{','.join(map(quote_plus, each.fields))}" for each in nested]
    return "/".join([f"v{version}.state.crdtmesh", *segments, type_url.rpartition("/")[2]])
