"""The binary encoding that all protocols of Yjs share (lib0): numbers, byte strings and texts. No I/O."""

from __future__ import annotations

from typing import Final

from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs.text_updates import pack_number
from crdtmesh.crdts.yjs.varint import read_varint
from crdtmesh.errors import MeshError

__all__ = ["NUMBER_MAX", "Malformed", "Reader", "pack_bytes", "pack_number", "pack_text"]

NUMBER_MAX: Final = (1 << 53) - 1
"""The largest integer that JavaScript represents exactly."""


class Malformed(MeshError):
    """An editor sent bytes that are not a valid message. Nothing was done."""


class Reader:
    """Reads a message from its beginning."""

    __slots__ = ("_at", "_data")

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    @property
    def is_done(self) -> bool:
        """Whether nothing is left."""
        return self._at == len(self._data)

    def number(self) -> int:
        """Reads a varint: seven bits per byte, lowest bits first.

        Raises:
            Malformed: the number is truncated, or exceeds `NUMBER_MAX`.
        """
        at = self._at
        if at < len(self._data) and self._data[at] < 0x80:  # the common case
            self._at = at + 1
            return self._data[at]
        try:
            number, self._at = read_varint(self._data, at, 53, "an editor's message")
        except CodecError as error:
            raise Malformed(str(error)) from None
        if number > NUMBER_MAX:
            raise Malformed("a number of at most 53 bits expected in an editor's message")
        return number

    def binary(self) -> bytes:
        """Reads a length-prefixed byte string.

        Raises:
            Malformed: the data is shorter than its length says.
        """
        size = self.number()
        if size > len(self._data) - self._at:
            raise Malformed(f"{size} bytes expected in an editor's message, {len(self._data) - self._at} are left")
        self._at += size
        return self._data[self._at - size : self._at]

    def text(self) -> str:
        """Reads a length-prefixed UTF-8 string.

        Raises:
            Malformed: the string is truncated, or is not valid UTF-8.
        """
        try:
            return self.binary().decode()
        except UnicodeDecodeError as error:
            raise Malformed(f"UTF-8 expected in an editor's message: {error}") from None


def pack_bytes(data: bytes) -> bytes:
    """Encodes a length-prefixed byte string."""
    return pack_number(len(data)) + data


def pack_text(text: str) -> bytes:
    """Encodes a length-prefixed UTF-8 string."""
    return pack_bytes(text.encode(errors="replace"))
