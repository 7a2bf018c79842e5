"""Reads the encodings inside Yjs updates: numbers, strings and the contents of items.

Contents are validated and skipped, not decoded, because this package does not interpret a document.
"""

import json
import math
from collections.abc import Iterator
from typing import Any, Final, NoReturn

from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs.varint import read_varint

DELETED: Final = 1
JSON: Final = 2
BINARY: Final = 3
STRING: Final = 4
EMBED: Final = 5
FORMAT: Final = 6
TYPE: Final = 7
ANY: Final = 8
DOCUMENT: Final = 9
"""The content kinds of an item, as numbered by the Yjs format. `DELETED` is a placeholder without content.

`JSON` is a list of values as texts. Yjs reads and forwards it, but writes new values as `ANY`.
"""

DEPTH_MAX: Final = 100
"""Maximum nesting depth of containers. Editors decode values recursively, so a very deep one would lock them out."""

XML_ELEMENT: Final = 3
XML_HOOK: Final = 5
_TYPE_MAX: Final = 6
"""The nested types are array, map, text, XML element, XML fragment, XML hook and XML text. Two of them have a name."""

UNDEFINED: Final = b"undefined"
"""A value of the kind `JSON` that has no JSON text."""

_FIXED: Final = {127: 0, 126: 0, 124: 4, 123: 8, 122: 8, 121: 0, 120: 0}
_INTEGER: Final = 125
_TEXT: Final = 119
_OBJECT: Final = 118
_LIST: Final = 117
_BYTES: Final = 116
"""Type tags of values. `_FIXED` maps the tags of undefined, null, numbers and booleans to their payload sizes."""


class ContentReader:
    """Reads bytes sequentially. Every method raises `CodecError` on unexpected input.

    Attributes:
        data: the input.
        at: the offset of the next byte.
    """

    __slots__ = ("at", "data")

    def __init__(self, data: bytes) -> None:
        self.data: Final = data
        self.at = 0

    def byte(self) -> int:
        """Reads one byte."""
        at = self.at
        if at >= len(self.data):
            raise CodecError("update of a document ends early")
        self.at = at + 1
        return self.data[at]

    def number(self, most: int, *, least: int = 0) -> int:
        """Reads an unsigned varint between `least` and `most`, inclusive."""
        data, at = self.data, self.at
        if at < len(data) and least <= (number := data[at]) <= most and number < 0x80:  # the common case
            self.at = at + 1
            return number
        number, at = read_varint(data, at, 63, "an update of a document")
        if not least <= number <= most:
            raise CodecError(f"expected a number in {least} .. {most} in a document's update, got {number}")
        self.at = at
        return number

    def binary(self) -> bytes:
        """Reads length-prefixed bytes."""
        size = self.number(len(self.data))
        return self._skip(size)

    def text(self) -> bytes:
        """Reads a string, validates it, and returns its UTF-8 bytes."""
        encoded = self.binary()
        _decoded(encoded)
        return encoded

    def content(self, kind: int) -> tuple[int, bytes]:
        """Reads an item's content, and returns its length in clocks and its bytes.

        For the kinds that can be split, the bytes exclude the length prefix.
        """
        if kind == DELETED:
            return self.number(1 << 62), b""
        if kind == STRING:
            encoded = self.text()
            return _units(encoded), encoded
        length = self.number(len(self.data)) if kind in {ANY, JSON} else 1
        first = self.at
        for _ in range(length):
            self._element(kind)
        return length, self.data[first : self.at]

    def _element(self, kind: int) -> None:
        """Validates and skips one element of content, which has a length of one clock."""
        if kind == ANY:
            self._value(0)
        elif kind == JSON:
            if (text := self.text()) != UNDEFINED:
                _require_json(text)
        elif kind == BINARY:
            self.binary()
        elif kind == EMBED:
            self._json()
        elif kind == FORMAT:
            self.text()
            self._json()
        elif kind == TYPE:
            if self.number(_TYPE_MAX) in {XML_ELEMENT, XML_HOOK}:
                self.text()
        elif kind == DOCUMENT:
            self.text()
            if self.data[self.at : self.at + 1] != bytes((_OBJECT,)):
                raise CodecError("expected the options of a subdocument in a document's update")
            self._value(0)
        else:
            raise CodecError(f"expected an item of Yjs in a document's update, got one of kind {kind}")

    def part(self, kind: int, start: int, end: int) -> bytes:
        """Returns the bytes for the relative clocks [start, end). `data` must be splittable bytes from `content`."""
        if kind == STRING:
            if self.data.isascii():
                return self.data[start:end]
            # Half of a surrogate pair becomes U+FFFD, as it does in Yjs.
            units = self.data.decode().encode("utf-16-le")[2 * start : 2 * end]
            return units.decode("utf-16-le", "replace").encode()
        if kind not in {ANY, JSON}:
            return b""
        for _ in range(start):
            self._element(kind)
        first = self.at
        for _ in range(start, end):
            self._element(kind)
        return self.data[first : self.at]

    def pieces(self, kind: int, size_bytes: int) -> Iterator[tuple[int, bytes]]:
        """Splits `data`, a result of `content`, into (length in clocks, bytes) pieces of about `size_bytes`."""
        if kind == STRING:
            text = self.data.decode()
            step = max(1, len(text) * size_bytes // len(self.data))
            for first in range(0, len(text), step):
                encoded = text[first : first + step].encode()
                yield _units(encoded), encoded
            return
        count = start = 0
        while self.at < len(self.data):
            self._element(kind)
            count += 1
            if self.at - start >= size_bytes or self.at == len(self.data):
                yield count, self.data[start : self.at]
                count, start = 0, self.at

    def _skip(self, size: int) -> bytes:
        at = self.at
        self.at = at + size
        if self.at > len(self.data):
            raise CodecError("update of a document ends early")
        return self.data[at : self.at]

    def _json(self) -> None:
        _require_json(self.text())

    def _value(self, depth: int) -> None:
        kind = self.byte()
        if kind in _FIXED:
            self._skip(_FIXED[kind])
        elif kind == _INTEGER:
            self._integer()
        elif kind == _TEXT:
            self.text()
        elif kind == _BYTES:
            self.binary()
        elif kind in {_LIST, _OBJECT} and depth < DEPTH_MAX:
            for _ in range(self.number(len(self.data))):
                if kind == _OBJECT:
                    self.text()
                self._value(depth + 1)
        else:
            raise CodecError(f"expected a value of Yjs in a document's update, got kind {kind} at depth {depth}")

    def _integer(self) -> None:
        """Skips a signed varint."""
        for _ in range(8):
            if self.byte() < 0x80:
                return
        raise CodecError("expected an integer of at most 55 bits in a document's update")


def _decoded(encoded: bytes) -> str:
    try:
        return encoded.decode()
    except UnicodeDecodeError as error:
        raise CodecError(f"expected UTF-8 in a document's update: {error}") from None


def _units(encoded: bytes) -> int:
    """Returns the length of UTF-8 text in UTF-16 code units."""
    return len(encoded) if encoded.isascii() else len(encoded.decode().encode("utf-16-le")) // 2


def _require_json(encoded: bytes) -> None:
    """Accepts what JavaScript's `JSON.stringify` writes, up to `DEPTH_MAX` levels. It writes no infinite number."""
    try:
        value = json.loads(encoded.decode(), parse_constant=_refuse, parse_float=_finite, parse_int=_finite)
    except (ValueError, RecursionError) as error:
        raise CodecError(f"expected JSON in a document's update: {error!r:.80}") from None
    if encoded.count(b"[") + encoded.count(b"{") > DEPTH_MAX and _depth(value) > DEPTH_MAX:
        raise CodecError(f"expected JSON of at most {DEPTH_MAX} levels in a document's update")


def _depth(value: Any) -> int:
    level, depth = [value], 0
    while level := [item for item in level if isinstance(item, dict | list)]:
        depth += 1
        level = [inner for item in level for inner in (item.values() if isinstance(item, dict) else item)]
    return depth


def _finite(digits: str) -> float:
    number = float(digits)
    if math.isinf(number):
        raise ValueError("a number without end")
    return number


def _refuse(constant: str) -> NoReturn:
    raise ValueError(constant)
