r"""Named sets of characters in regular expressions: `\d`, `[[:alpha:]]`, `\pL`.

As in RE2, the shorthand and POSIX classes contain only ASCII: `\d` does not match Arabic-Indic digits.
"""

import unicodedata

from gossip.errors import DecodeError, RejectReason
from gossip.serf.automaton import Part

_NAMED = {
    "alnum": "09AZaz",
    "alpha": "AZaz",
    "ascii": "\x00\x7f",
    "blank": "\t\t  ",
    "cntrl": "\x00\x1f\x7f\x7f",
    "digit": "09",
    "graph": "!~",
    "lower": "az",
    "print": " ~",
    "punct": "!/:@[`{~",
    "space": "\t\r  ",
    "upper": "AZ",
    "word": "09AZaz__",
    "xdigit": "09AFaf",
}
"""The POSIX classes. Each value concatenates the first and last character of each range."""

_SHORT = {"d": "09", "s": "\t\n\f\r  ", "w": "09AZaz__"}

_CATEGORIES = {unicodedata.category(chr(code)) for code in range(0x3000)} | {"Co", "Cs"}


def short(letter: str) -> Part | None:
    r"""Returns the class `\d`, `\s` or `\w`, negated for an upper-case letter. Returns None for other letters."""
    ranges = _SHORT.get(letter.lower())
    return None if ranges is None else Part(_ranges(ranges), is_negated=letter.isupper())


def posix(name: str) -> Part:
    """The characters of the set that is named between `[:` and `:]`.

    Raises:
        DecodeError: there is no such set.
    """
    ranges = _NAMED.get(name.removeprefix("^"))
    if ranges is None:
        raise DecodeError(RejectReason.MALFORMED, f"no set of characters: [:{name:.16}:]")
    return Part(_ranges(ranges), is_negated=name.startswith("^"))


def category(name: str, *, is_negated: bool) -> Part:
    r"""Returns the class `\p{name}` for a Unicode general category, such as `L` or `Nd`.

    Raises:
        DecodeError: there is no such category. Script names, such as `Greek`, are not supported.
    """
    is_negated = is_negated != name.startswith("^")
    name = name.removeprefix("^")
    if name == "Any":
        return Part(((0, 0x10FFFF),), is_negated=is_negated)
    if name not in _CATEGORIES and name not in {each[0] for each in _CATEGORIES}:
        raise DecodeError(RejectReason.NOT_SUPPORTED, f"no general category of Unicode: {name!r:.32}")
    return Part(category=name, is_negated=is_negated)


def _ranges(ends: str) -> tuple[tuple[int, int], ...]:
    return tuple((ord(low), ord(high)) for low, high in zip(ends[::2], ends[1::2], strict=True))
