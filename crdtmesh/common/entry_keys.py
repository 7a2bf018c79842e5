"""Storage keys of actor states: the actor's name, combined with the template's name for an instance of a template."""

import base64
import enum
from typing import Final, NamedTuple, TypeAlias

MESH_SYSTEM: Final = "_mesh"
"""The system in which the mesh stores its own metadata. Clients may read it."""

INSTANCE_SEPARATOR: Final = "\x1f"
"""Separates template and name in an instance's key. It cannot occur in names, because names are printable."""

SPAWNED_PREFIX: Final = "spawned\x1f"
"""Prefix of the keys in `MESH_SYSTEM` that record instances. It is followed by system, separator and name."""

NAMESAKE_PREFIX: Final = "namesake\x1f"
"""Like `SPAWNED_PREFIX`, for an instance whose name another template has too. Separator and template come last."""

TIMED_PREFIX: Final = "timed\x1f"
"""Prefix of the keys in `MESH_SYSTEM` that register the actors with timers."""

DEADLINE_PREFIX: Final = "deadline\x1f"
"""Prefix of the keys in `MESH_SYSTEM` that register the instances which end with their states."""

SCHEDULE_PREFIX: Final = "schedule\x1f"
"""Prefix of the keys in `MESH_SYSTEM` that hold the durable calls which belong to no actor's state."""

IGNORED_FIELDS_PREFIX: Final = "ignored fields\x1f"
"""Prefix of the keys in `MESH_SYSTEM` that list the fields without which an action's queued work may run."""

ALIASES_KEY: Final = "aliases"
"""The key in `MESH_SYSTEM` of the map from new names to stored names; see `runtime.registry.aliases`."""

SPAWN_IMPORTED: Final = ("spawn-import", "done", "EWFlag")
"""System, key and type of the entry by which `crdtmesh import spawn` ends the nodes' warning about Spawn's table.

The command does not write to Spawn's database, and an actor's state is no proof, because it may have started empty.
"""


class RecordKind(enum.StrEnum):
    """Whether an instance is recorded under `SPAWNED_PREFIX`, so that its bare name reaches it, or as a namesake."""

    NAME = "name"
    NAMESAKE = "namesake"


class SystemPattern(NamedTuple):
    """A pattern for the keys of one system."""

    system: str
    pattern: str


KeyPattern: TypeAlias = str | SystemPattern
"""The pattern of a rule in the setting `ttl` or `durability`. A plain pattern applies in every system."""


def entry_key(name: str, parent: str = "") -> str:
    """Returns the storage key of an actor's state. `parent` is the template if the actor is an instance."""
    return f"{parent}{INSTANCE_SEPARATOR}{name}" if parent else name


def split_entry_key(key: str) -> tuple[str, str]:
    """Splits a storage key into (name, template). The template is empty if the actor is not an instance."""
    parent, separator, name = key.partition(INSTANCE_SEPARATOR)
    return (name, parent) if separator and parent else (key, "")


def key_text(key: str) -> str:
    """Formats a key for errors and logs, such as `'mary' (cart)` for an instance of the template `cart`."""
    name, parent = split_entry_key(key)
    return f"{name!r:.64} ({ascii(parent)[1:-1]:.64})" if parent else f"{name!r:.64}"


def page_token(key: str, type_name: str = "") -> str:
    """Returns the token that resumes a listing after an entry; without a type, at the key's first entry."""
    return base64.urlsafe_b64encode(f"{key}\0{type_name}".encode()).decode()
