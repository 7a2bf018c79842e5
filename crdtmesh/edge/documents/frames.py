"""WebSocket frames (RFC 6455) for the server side, without extensions. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from crdtmesh.errors import MeshError

TEXT: Final = 1
BINARY: Final = 2
CLOSE: Final = 8
PING: Final = 9
PONG: Final = 10
"""Opcodes. The last three are control frames."""

PROTOCOL_ERROR: Final = 1002
TOO_BIG: Final = 1009
"""Close codes."""

# The first byte of a frame has the opcode and the FIN bit; opcode 0 continues the previous frame's message. The second
# byte has the length if it is at most 125, or else a marker for a length in the next two or eight bytes.
_KIND: Final = 0x0F
_OF_CONNECTION: Final = 0x08
_RESERVED: Final = 0x70
_LAST: Final = 0x80
_MASKED: Final = 0x80
_SHORT_MAX: Final = 125
_TWO_BYTES: Final = 126
_EIGHT_BYTES: Final = 127
_MASK_BYTES: Final = 4

_UNMASKED_AT_ONCE: Final = 16 * 1024
"""Unmasking works on chunks of this size, because Python's integers get slower per byte as they grow."""


class BadFrame(MeshError):
    """A client sent an invalid frame.

    Attributes:
        code: the close code for its connection.
    """

    def __init__(self, message: str, code: int = PROTOCOL_ERROR) -> None:
        super().__init__(message)
        self.code = code


def frame_of(content: bytes, kind: int = BINARY) -> bytes:
    """Encodes a message as one frame."""
    size, first = len(content), _LAST | kind
    if size <= _SHORT_MAX:
        return bytes((first, size)) + content
    if size < 1 << 16:
        return bytes((first, _TWO_BYTES)) + size.to_bytes(2, "big") + content
    return bytes((first, _EIGHT_BYTES)) + size.to_bytes(8, "big") + content


class FrameReader:
    """Reassembles messages from the bytes of one connection.

    Args:
        size_bytes_max: the size limit of a message. A larger message is refused as soon as its header arrives.
    """

    __slots__ = ("_begun", "_kind", "_rest", "_size_bytes_max", "_wanted")

    def __init__(self, size_bytes_max: int) -> None:
        self._size_bytes_max = size_bytes_max
        # The bytes that are not parsed yet, and the size that they must reach before parsing can continue.
        self._rest = bytearray()
        self._wanted = 0
        # The fragments of an incomplete message, and its opcode.
        self._begun = bytearray()
        self._kind = 0

    def read(self, data: bytes) -> Iterator[tuple[int, bytes]]:
        """Yields the opcode and content of each message that this data completes. The caller must exhaust it.

        Raises:
            BadFrame: a frame is invalid. The reader cannot be used afterwards.
        """
        if self._rest:
            self._rest += data
            if len(self._rest) < self._wanted:
                return
            data = bytes(self._rest)
            self._rest = bytearray()
        at, self._wanted = 0, 2
        while len(data) - at >= 2:
            first, size, start = data[at], data[at + 1] & ~_MASKED, at + 2 + _MASK_BYTES
            if size > _SHORT_MAX:
                start += 2 if size == _TWO_BYTES else 8
                if len(data) < start:
                    self._wanted = start - at
                    break
                size = int.from_bytes(data[at + 2 : start - _MASK_BYTES], "big")
            self._check(first, size, is_masked=data[at + 1] >= _MASKED)
            end = start + size
            if len(data) < end:
                self._wanted = end - at
                break
            content = _unmasked(data[start:end], data[start - _MASK_BYTES : start])
            at = end
            if first == _LAST | BINARY:  # the common case
                yield BINARY, content
            else:
                yield from self._joined(first, content)
        if at < len(data):
            self._rest += data[at:]

    def _check(self, first: int, size: int, *, is_masked: bool) -> None:
        kind = first & _KIND
        if first & _RESERVED or not is_masked:
            raise BadFrame("masked frames without extensions expected")
        if kind & _OF_CONNECTION:
            if kind > PONG or size > _SHORT_MAX or not first & _LAST:
                raise BadFrame(f"a close, ping or pong of at most {_SHORT_MAX} bytes expected")
        elif kind > BINARY or (kind == 0) != (self._kind != 0):
            raise BadFrame("a message of text or bytes expected, its frames one after the other")
        elif len(self._begun) + size > self._size_bytes_max:
            raise BadFrame(f"messages of at most {self._size_bytes_max} bytes expected", TOO_BIG)

    def _joined(self, first: int, content: bytes) -> Iterator[tuple[int, bytes]]:
        """Handles a control frame or a fragment, and yields the message if it is complete."""
        kind = first & _KIND
        if kind & _OF_CONNECTION:
            yield kind, content
            return
        self._kind = self._kind or kind
        self._begun += content
        if first & _LAST:
            message = self._kind, bytes(self._begun)
            self._kind, self._begun = 0, bytearray()
            yield message


def _unmasked(content: bytes, mask: bytes) -> bytes:
    """Unmasks the content of a frame, which clients XOR with a repeating four-byte key."""
    size = len(content)
    if size > _UNMASKED_AT_ONCE:
        starts = range(0, size, _UNMASKED_AT_ONCE)
        return b"".join(_unmasked(content[start : start + _UNMASKED_AT_ONCE], mask) for start in starts)
    masks = (mask * (size // _MASK_BYTES + 1))[:size]
    return (int.from_bytes(content, "little") ^ int.from_bytes(masks, "little")).to_bytes(size, "little")
