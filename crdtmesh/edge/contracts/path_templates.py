"""Path templates of `google.api.http`: which request paths fit a template, and the texts of the fields in them. No I/O.

The grammar is that of `google/api/http.proto`: `*` is one segment, `**` zero or more, `{field=...}` a field of the
request, and `:verb` the end. A text that is escaped in a path never parts it: `/orders/a%2Fb` has two segments.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from crdtmesh.errors import ConfigError

# `{field}`, `{field=inner}`, `*`, `**`, or plain text. A `**` takes the slash in front of it along: without segments
# there is none.
_PART: Final = re.compile(
    r"(?P<slash>/?)\{(?P<field>[^={}]+)(?:=(?P<inner>[^{}]+))?\}|(?P<rest>/?\*\*/?)|(?P<star>\*)|(?P<text>[^{}*/]+|/)"
)
# The parts of a template that are not text.
_WILD: Final = re.compile(r"\{[^=}]*=?|[}*]")
# Characters that need no escape in a path, as far as templates have them.
_PLAIN: Final = "/:@!$&'()+,;=%"
_ESCAPE: Final = re.compile(r"%[0-9A-Fa-f]{2}")
_SLASH: Final = re.compile(r"(%2[Ff])")
_UNRESERVED: Final = re.compile(r"[A-Za-z0-9._~-]")


class Template(NamedTuple):
    """A template that was read.

    Attributes:
        text: as the option has it.
        pattern: of a path, with a group for each of `fields`.
        fields: that stand in the path.
        is_long: for each field whether it may have several segments.
    """

    text: str
    pattern: re.Pattern[str]
    fields: tuple[str, ...]
    is_long: tuple[bool, ...]

    def match(self, path: str) -> tuple[str, ...] | None:
        """The texts of the fields in a path that `normalized` has returned; None if the path doesn't fit."""
        found = self.pattern.fullmatch(path)
        if found is None:
            return None
        groups = zip(found.groups(default=""), self.is_long, strict=True)
        return tuple(_long(text) if is_long else unquote(text) for text, is_long in groups)

    @property
    def generality(self) -> tuple[int, bool]:
        """Sorts `/orders/{id}:cancel` and `/orders/latest` before `/orders/{id}`, which fits their requests too."""
        return -len(_WILD.sub("", self.text)), "**" in self.text


def read_template(text: str) -> Template:
    """Reads a template.

    Raises:
        ConfigError: no path fits it; says why.
    """
    if not text.startswith("/"):
        raise ConfigError(f"the path {text!r:.128}, / expected first")
    if text.count("**") > 1:
        raise ConfigError(f"the path {text!r:.128}, ** expected once, at its end")
    fields: list[str] = []
    is_long: list[bool] = []
    pattern, at = "", 0
    while at < len(text):
        part = _PART.match(text, at)
        if part is None:
            raise ConfigError(f"the path {text!r:.128}, {{field}} or {{field=segments}} expected at {text[at:]!r:.64}")
        at = part.end()
        if field := part["field"]:
            fields.append(field)
            inner = part["inner"] or "*"
            is_long.append("/" in inner or "**" in inner)
            pattern += _group(part["slash"], inner)
        else:
            pattern += _plain(part)
    if len({*fields}) < len(fields):
        raise ConfigError(f"the path {text!r:.128}, each field expected once")
    return Template(text, re.compile(pattern), tuple(fields), tuple(is_long))


def normalized(path: str) -> str:
    """A path with the escapes that it needs, and no others: `/%61%C3%bc` is `/a%C3%BC`.

    An escaped slash stays as it came, since a field of several segments shows it.
    """

    def one(found: re.Match[str]) -> str:
        escape = found[0]
        character = chr(int(escape[1:], 16))
        if _UNRESERVED.fullmatch(character):
            return character
        return escape if character == "/" else escape.upper()

    return _ESCAPE.sub(one, path) if "%" in path else path


def _group(slash: str, inner: str) -> str:
    """A field's part of the pattern. Where it may have no segment, its slash may be missing too."""
    if inner == "**":
        return f"(?:{slash}(.*))?"
    return f"{slash}({''.join(_plain(part) for part in _PART.finditer(inner))})"


def _plain(part: re.Match[str]) -> str:
    if part["star"]:
        return "[^/]+"
    if rest := part["rest"]:
        if rest == "/**/":
            return "/(?:.*/)?"
        if rest == "**/":
            return "(?:.*/)?"
        return "(?:/.*)?" if rest == "/**" else ".*"
    return re.escape(normalized(quote(part["text"], safe=_PLAIN)))


def _long(text: str) -> str:
    """The text of a field of several segments: a slash that was escaped is none of those between them."""
    if "%" not in text:
        return text
    return "".join(piece if _SLASH.fullmatch(piece) else unquote(piece) for piece in _SLASH.split(text))
