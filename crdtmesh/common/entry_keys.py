"""Storage keys of actor states: the actor's name, combined with the template's name for an instance of a template."""

import base64
from typing import Final

MESH_SYSTEM: Final = "_mesh"
"""The system in which the mesh keeps its data about itself; clients may read it."""

INSTANCE_SEPARATOR: Final = "\x1f"
"""Between template and name in the key of an instance's state. No name has it, since names are printable."""

SPAWNED_PREFIX: Final = "spawned\x1f"
"""So begin the keys in the mesh's own system that remember instances; system, separator and name follow."""


def entry_key(name: str, parent: str = "") -> str:
    """The key under which the state of an actor, or of an instance of the template `parent`, is kept."""
    return f"{parent}{INSTANCE_SEPARATOR}{name}" if parent else name


def split_entry_key(key: str) -> tuple[str, str]:
    """Name and template of whose state is kept under a key; the template is empty for all that are no instances."""
    parent, separator, name = key.partition(INSTANCE_SEPARATOR)
    return (name, parent) if separator and parent else (key, "")


def key_text(key: str) -> str:
    """How errors and logs name the entry under a key: `'mary' (cart)` for the instance of a template."""
    name, parent = split_entry_key(key)
    return f"{name!r:.64} ({ascii(parent)[1:-1]:.64})" if parent else f"{name!r:.64}"


def page_token(key: str, type_name: str = "") -> str:
    """Returns the token that resumes a listing after an entry; without a type, at the key's first entry."""
    return base64.urlsafe_b64encode(f"{key}\0{type_name}".encode()).decode()
