"""Namesakes: instances of different templates that have the same name, such as order 42 and customer 42."""

from collections.abc import Collection
from typing import NamedTuple


class Meaning(NamedTuple):
    """One thing that a selector's name stands for: an instance of `template`, or else the actor or template itself."""

    system: str = ""
    template: str = ""


def meaning_of(name: str, system: str, actor: str, parent: str) -> Meaning:
    """Returns what `name` stands for in the address of an actor that it has selected."""
    return Meaning(system, parent) if actor == name and parent not in ("", name) else Meaning()


def ambiguity(name: str, meanings: Collection[Meaning]) -> str | None:
    """Returns a message that lists the meanings of a name if it has several; otherwise None."""
    if len(meanings) < 2:
        return None
    listed = ", ".join(f"{each.system}/{each.template}" if each.template else name for each in sorted(meanings))
    return f"{name!r} selects the work of several templates or actors: {listed}; choose one with --parent"
