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
BINARY: Final = 3
STRING: Final = 4
EMBED: Final = 5
FORMAT: Final = 6
TYPE: Final = 7
ANY: Final = 8
DOCUMENT: Final = 9
"""What an item may hold, by the numbers of the format; the first is a place whose content is gone.

Number 2, values as Yjs wrote them before version 13, is refused: libraries differ in how they read it."""

DEPTH_MAX: Final = 100
"""Containers within containers: what parsers of JSON take at the least."""

_NAMED_TYPES: Final = frozenset({3})
_TYPES: Final = frozenset({0, 1, 2, 3, 4, 6})
"""Array, map, text, XML element (which has a name), fragment and text. Hooks, 5, are in no library but the first."""

_FIXED: Final = {127: 0, 126: 0, 124: 4, 123: 8, 122: 8, 121: 0, 120: 0}
_INTEGER: Final = 125
_TEXT: Final = 119
_OBJECT: Final = 118
_LIST: Final = 117
_BYTES: Final = 116
"""Values by their first byte; undefined, null, numbers, false and true with the count of the bytes that follow."""


class ContentReader:
    """Reads bytes from their beginning; every method raises `CodecError` for what it did not expect.

    Attributes:
        data: what is read.
        at: how far it is read.
    """

    __slots__ = ("at", "data")

    def __init__(self, data: bytes) -> None:
        self.data: Final = data
        self.at = 0

    def byte(self) -> int:
        """One byte."""
        at = self.at
        if at >= len(self.data):
            raise CodecError("update of a document ends early")
        self.at = at + 1
        return self.data[at]

    def number(self, most: int, *, least: int = 0) -> int:
        """A number in base 128 with the low digits first, within closed bounds."""
        data, at = self.data, self.at
        if at < len(data) and least <= (number := data[at]) <= most and number < 0x80:  # nearly all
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
        """A text, as UTF-8."""
        encoded = self.binary()
        _decoded(encoded)
        return encoded

    def content(self, kind: int) -> tuple[int, bytes]:
        """What an item holds: how many clocks it takes, and its encoding, without a count where it may be cut."""
        if kind == DELETED:
            return self.number(1 << 62), b""
        if kind == STRING:
            encoded = self.text()
            return _units(encoded), encoded
        length = self.number(len(self.data)) if kind == ANY else 1
        first = self.at
        for _ in range(length):
            self._element(kind)
        return length, self.data[first : self.at]

    def _element(self, kind: int) -> None:
        """Skip what takes one clock."""
        if kind == ANY:
            self._value(0)
        elif kind == BINARY:
            self.binary()
        elif kind == EMBED:
            self._json()
        elif kind == FORMAT:
            self.text()
            self._json()
        elif kind == TYPE:
            named = self.number(max(_TYPES))
            if named not in _TYPES:
                raise CodecError(f"expected a type of Yjs in a document's update, got number {named}")
            if named in _NAMED_TYPES:
                self.text()
        elif kind == DOCUMENT:
            self.text()
            if self.data[self.at : self.at + 1] != bytes((_OBJECT,)):
                raise CodecError("expected the options of a subdocument in a document's update")
            self._value(0)
        else:
            raise CodecError(f"expected an item of Yjs in a document's update, got one of kind {kind}")

    def part(self, kind: int, start: int, end: int) -> bytes:
        """Of a content that may be cut, as `content` gives it, the part for some of its clocks."""
        if kind == STRING:
            if self.data.isascii():
                return self.data[start:end]
            # A character of two units that is cut in half is no character any more: Yjs has the same sign for it.
            units = self.data.decode().encode("utf-16-le")[2 * start : 2 * end]
            return units.decode("utf-16-le", "replace").encode()
        if kind != ANY:
            return b""
        for _ in range(start):
            self._element(kind)
        first = self.at
        for _ in range(start, end):
            self._element(kind)
        return self.data[first : self.at]

    def pieces(self, kind: int, size_bytes: int) -> Iterator[tuple[int, bytes]]:
        """A content that may be cut, as `content` gives it, in pieces of about a size, each with its clocks."""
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
        """Skip a number with a sign."""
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
    """The UTF-16 code units of a text."""
    return len(encoded) if encoded.isascii() else len(encoded.decode().encode("utf-16-le")) // 2


def _require_json(encoded: bytes) -> None:
    """Refuse what a strict parser of JSON would: lone surrogates, numbers without end, too deep a nesting."""
    try:
        value = json.loads(encoded.decode(), parse_constant=_refuse, parse_float=_finite, parse_int=_finite)
        if b"\\u" in encoded:
            json.dumps(value, ensure_ascii=False).encode()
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
