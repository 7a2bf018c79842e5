r"""Users' text where people read it: characters that a terminal obeys, or that reorder a line, become escapes.

A key or an error text may hold `\x1b[2J`, which clears the screen, a line feed that begins a forged line, U+009B, which
begins commands as escape does, or U+202E, which turns the rest of the line around. Joiners stay: Persian needs them,
and so do families of emoji.
"""

from __future__ import annotations

import json
from typing import Any, Final

from crdtmesh.common.entry_keys import split_entry_key

_HARMLESS: Final = "\u200c\u200d\u00a0\u202f\u3000"
"""Not printable by Python's rules, and ordinary in text: joiners, and the spaces of French and Japanese."""

_encoded: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False).encode


def visible(text: str) -> str:
    r"""A text on one line, with escapes as Python and bash's `$'cart\x1fmary'` read them back."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() or each in _HARMLESS else ascii(each)[1:-1] for each in text)


def entry_text(system: str, key: str) -> str:
    """How people read whose state an entry is; that of an instance tells its template behind the name."""
    name, parent = split_entry_key(key)
    return visible(f"{system}/{name} ({parent})" if parent else f"{system}/{name}")


def visible_lines(text: str) -> str:
    """A text of several lines that are meant, such as a traceback."""
    return "\n".join(map(visible, text.replace("\t", "    ").split("\n")))


def json_text(value: Any) -> str:
    """A value as one line of JSON that people can read; the escapes are JSON's."""
    text = _encoded(value)
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() or each in _HARMLESS else json.dumps(each)[1:-1] for each in text)
