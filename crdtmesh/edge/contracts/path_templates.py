"""Path templates of `google.api.http`: matches request paths, and extracts the fields in them. No I/O.

The grammar is that of `google/api/http.proto`: `*` is one segment, `**` is zero or more, `{field=...}` captures a field
of the request, and `:verb` ends the path. An escaped slash is not a separator: `/orders/a%2Fb` has two segments.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from crdtmesh.errors import ConfigError

# Matches `{field}`, `{field=inner}`, `*`, `**` or literal text. A `**` includes the preceding slash, because that slash
# is absent if `**` matches no segment.
_PART: Final = re.compile(
    r"(?P<slash>/?)\{(?P<field>[^={}]+)(?:=(?P<inner>[^{}]+))?\}|(?P<rest>/?\*\*/?)|(?P<star>\*)|(?P<text>[^{}*/]+|/)"
)
# The parts of a template that are not literal text.
_WILD: Final = re.compile(r"\{[^=}]*=?|[}*]")
# Characters in templates that need no escaping in a path.
_PLAIN: Final = "/:@!$&'()+,;=%"
_ESCAPE: Final = re.compile(r"%[0-9A-Fa-f]{2}")
_SLASH: Final = re.compile(r"(%2[Ff])")
_UNRESERVED: Final = re.compile(r"[A-Za-z0-9._~-]")


class Template(NamedTuple):
    """A parsed template.

    Attributes:
        text: the template as written in the option.
        pattern: matches a path, with a group for each of `fields`.
        fields: the fields that the path captures.
        is_long: for each field, whether it may span several segments.
    """

    text: str
    pattern: re.Pattern[str]
    fields: tuple[str, ...]
    is_long: tuple[bool, ...]

    def match(self, path: str) -> tuple[str, ...] | None:
        """Returns the values of the fields in a `normalized` path, or None if the path does not match."""
        found = self.pattern.fullmatch(path)
        if found is None:
            return None
        groups = zip(found.groups(default=""), self.is_long, strict=True)
        return tuple(_long(text) if is_long else unquote(text) for text, is_long in groups)

    @property
    def generality(self) -> tuple[int, bool]:
        """A sort key that puts `/orders/{id}:cancel` and `/orders/latest` before the more general `/orders/{id}`."""
        return -len(_WILD.sub("", self.text)), "**" in self.text

    def omits_slash(self, path: str) -> bool:
        """Whether a matching path lacks a slash of the template, because `**` matched no segment."""
        return path.count("/") < self.text.count("/")

    def generality_for(self, path: str) -> tuple[int, bool]:
        """Returns the `generality` for a matching path. A slash that the path omits is not literal text."""
        length, has_rest = self.generality
        return length + self.omits_slash(path), has_rest


def read_template(text: str) -> Template:
    """Parses a template.

    Raises:
        ConfigError: the template is invalid. The message says why.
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
    """Returns a path with canonical percent-encoding: `/%61%C3%bc` becomes `/a%C3%BC`.

    An escaped slash keeps its case, because it appears unchanged in the value of a multi-segment field.
    """

    def one(found: re.Match[str]) -> str:
        escape = found[0]
        character = chr(int(escape[1:], 16))
        if _UNRESERVED.fullmatch(character):
            return character
        return escape if character == "/" else escape.upper()

    return _ESCAPE.sub(one, path) if "%" in path else path


def _group(slash: str, inner: str) -> str:
    """Returns the regular expression for a field. If the field may be empty, its leading slash is optional too."""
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
    """Unescapes a multi-segment field. Escaped slashes stay escaped, to distinguish them from separators."""
    if "%" not in text:
        return text
    return "".join(piece if _SLASH.fullmatch(piece) else unquote(piece) for piece in _SLASH.split(text))
