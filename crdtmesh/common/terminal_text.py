r"""Makes users' text safe to display, by escaping terminal control characters and characters that reorder a line.

A key or an error message may contain `\x1b[2J`, which clears the screen; a line feed, which can forge a line; U+009B,
which starts a control sequence; or U+202E, which reverses the rest of the line. Joiners are not escaped, because
Persian text and composed emoji need them.
"""

import json
from typing import Any, Final

from crdtmesh.common.entry_keys import split_entry_key

_HARMLESS: Final = "\u200c\u200d\u00a0\u202f\u3000"
"""Characters that Python considers unprintable but are normal in text: joiners, and French and Japanese spaces."""

_encoded: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False).encode


def visible(text: str) -> str:
    r"""Escapes unprintable characters and line breaks in a form that Python and bash's `$'cart\x1fmary'` can parse."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() or each in _HARMLESS else ascii(each)[1:-1] for each in text)


def entry_text(system: str, key: str) -> str:
    """Returns an entry's name for display. The name of an instance is followed by its template."""
    name, parent = split_entry_key(key)
    return visible(f"{system}/{name} ({parent})" if parent else f"{system}/{name}")


def visible_lines(text: str) -> str:
    """Like `visible`, but keeps the line breaks of multi-line text, such as a traceback. Tabs become spaces."""
    return "\n".join(map(visible, text.replace("\t", "    ").split("\n")))


def counted(count: int, noun: str) -> str:
    """Returns a number with a regular noun, such as "1 voter" or "2,000 calls"."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def json_text(value: Any) -> str:
    """Returns a value as one line of JSON, with only the unprintable characters escaped."""
    text = _encoded(value)
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() or each in _HARMLESS else json.dumps(each)[1:-1] for each in text)
