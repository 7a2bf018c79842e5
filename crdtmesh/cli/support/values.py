"""Values on the command line: arguments as people type them, and states as people read them."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from crdtmesh.cli.support.client import parse_json
from crdtmesh.common.text_files import MARK
from crdtmesh.sdk.entries.json_values import shown

if TYPE_CHECKING:
    from crdtmesh.sdk.client.client import Client

# A text that begins so is meant as JSON: an error in it is reported.
_JSON_BEGINS: Final = ("{", "[", '"')

# Quotes around a word that the shell did not remove, and those that word processors make of them.
_QUOTES: Final = "'\u2018\u2019\u201a\u201b\u201c\u201d\u201e\u201f\u00ab\u00bb"
_QUOTED: Final = re.compile(f"[{_QUOTES}].*[{_QUOTES}]", re.DOTALL)

# `JsonCommand` puts a blank before it.
_NEGATIVE: Final = re.compile(r" -[\d.]")

# What comes along when JSON is copied from an editor, a chat or a manual.
_FENCED: Final = re.compile(r"(`{1,4}|~{3,4})(?:[A-Za-z][\w-]*(?=[\s{\[]))?(.*?)\1", re.DOTALL)
_COMMENT: Final = re.compile(r"\s*(?:(?://|#)[^\n]*\n|/\*.*?\*/)", re.DOTALL)

_SETS: Final = frozenset({"ORSet", "RWSet", "GSet", "TwoPhaseSet"})
_MIXED_MAPS: Final = frozenset({"ORMap", "RWMap", "UWMap"})


def typed(text: str) -> Any:
    """An argument as people type it: JSON, or else a text, so that `milk` needs no quotes.

    Raises:
        ConfigError: the text is invalid JSON, empty, or in quotes that are no JSON.
    """
    bare = text.removeprefix(MARK)
    try:
        return json.loads(bare)
    except json.JSONDecodeError:
        if bare.strip() and not bare.lstrip().startswith(_JSON_BEGINS) and not _QUOTED.fullmatch(bare.strip()):
            if wrapper := _wrapper_of_json(bare.strip()):
                click.echo(f"warning: the argument was sent as text; to send its JSON, remove {wrapper}", err=True)
            return bare[1:] if _NEGATIVE.match(bare) else bare
    except (ValueError, RecursionError):  # JSON of too many digits, or nested too deep
        pass
    return parse_json(text)  # raises, and says what is wrong


def _wrapper_of_json(text: str) -> str:
    """Names the code fence or comment that hides JSON in a text. Returns an empty string for other texts."""
    wrappers = []
    if fenced := _FENCED.fullmatch(text):
        text = fenced[2]
        wrappers.append("the code fence around it")
    start = 0
    while comment := _COMMENT.match(text, start):
        start = comment.end()
    if start:
        wrappers.append("the comment before it")
    rest = text[start:].strip()
    if not start and rest.startswith("//") and rest.endswith(("}", "]")) and re.search(r"[{\[]", rest):
        return "the comment before it"  # the shell or the clipboard joined the lines
    if wrappers and not rest.startswith(_JSON_BEGINS):
        try:
            json.loads(rest)
        except (ValueError, RecursionError):
            return ""
    return " and ".join(wrappers)


def readable(type_name: str, value: Any) -> str:
    """The value of a state as text for people: a set in order, a `BoundedCounter` without the rights of replicas."""
    return shown(_in_order(type_name, value))


async def type_of(client: Client, key: tuple[str, str], parent: str, value: Any) -> str:
    """The type of an entry that was updated without `--type`; empty for values that print the same in every type."""
    if isinstance(value, str) or not isinstance(value, Sequence | Mapping):
        return ""
    found = await client.state.get(*key, parent=parent)
    return "" if found is None else found.type_name


def _in_order(type_name: str, value: Any) -> Any:
    if type_name == "BoundedCounter" and isinstance(value, Mapping):
        return value["value"]
    if type_name in _SETS and isinstance(value, Sequence):
        return sorted(value, key=_place)
    if type_name == "ORMultiMap" and isinstance(value, Mapping):
        return {key: sorted(bound, key=_place) for key, bound in value.items()}
    if type_name in _MIXED_MAPS and isinstance(value, Mapping):
        return {key: {each: _in_order(each, nested) for each, nested in types.items()} for key, types in value.items()}
    return value


def _place(element: Any) -> tuple[int, float, str]:
    """Numbers by size, then texts by their letters, then all else by its JSON."""
    if isinstance(element, int | float) and not isinstance(element, bool):
        return 0, element, ""
    return (1, 0, element) if isinstance(element, str) else (2, 0, shown(element))
