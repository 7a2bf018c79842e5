"""Parses and validates the updates of a `Text` before any library sees them.

A piece of a text is an update in version 1 of the Yjs format: the consecutive blocks of each client from a starting
clock, followed by the deleted clocks. An update from a peer is rejected unless it contains only characters and
placeholders for deleted characters. `Text` never writes the format's other features (embedded values, formatting,
nested types, other root names, gaps, trailing bytes). The library therefore never receives an unchecked count, length
or depth, and a node without the library rejects the same updates.

Before release 0.14, pycrdt wrote a client's blocks twice into some updates. The second copy is skipped.

Clocks count UTF-16 code units, as the library does.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs.varint import read_varint

CLOCK_MAX: Final = (1 << 31) - 1
"""Maximum clock. The library uses 32 bits, which last seven years at ten characters a second."""

CLIENT_MAX: Final = (1 << 53) - 1
"""Maximum client id. `text.client_id` generates ids of 53 bits."""

INSERT_BYTES_MAX: Final = 240 * 1024
"""Maximum size of one insert. The library processes an update in a single call that blocks everything else."""

UPDATE_BYTES_MAX: Final = INSERT_BYTES_MAX + 1024
"""Maximum size of an update: the largest insert plus the format's overhead."""

_ROOT: Final = b"\x01\x04text"
"""The encoded parent of a block without neighbours: the root named "text"."""

_GONE: Final = 0
_DELETED: Final = 1
_STRING: Final = 4
_HAS_LEFT: Final = 0x80
_HAS_RIGHT: Final = 0x40
"""Values in a block's first byte: the block kinds, and flags for the presence of a left and a right neighbour."""


class Block(NamedTuple):
    """Consecutive characters, or placeholders for deleted characters.

    Attributes:
        start: clock of the first character.
        end: clock after the last character.
        needs: (client, clock) of the neighbours that the block was inserted between.
        data: the encoded block.
    """

    start: int
    end: int
    needs: tuple[tuple[int, int], ...]
    data: bytes


class Update(NamedTuple):
    """A parsed update.

    Attributes:
        runs: each client's blocks. Each block begins where the previous block ends.
        deleted: the deleted ranges as (client, start clock, exclusive end clock).
    """

    runs: dict[int, list[Block]]
    deleted: list[tuple[int, int, int]]


def parse(data: bytes, bytes_max: int = UPDATE_BYTES_MAX) -> Update:
    """Parses and validates an update.

    Raises:
        CodecError: the bytes are not a valid text update, or exceed a limit.

    Complexity: O(bytes) in time and memory.
    """
    if len(data) > bytes_max:
        raise CodecError(f"expected an update of a text of at most {bytes_max} bytes, got {len(data)}")
    reader = _Reader(data)
    runs: dict[int, list[Block]] = {}
    for _ in range(reader.number(len(data))):
        count, client, clock = reader.number(len(data)), reader.number(CLIENT_MAX), reader.number(CLOCK_MAX)
        if not count:
            raise CodecError("expected each client of a text's update with a block")
        blocks = runs.setdefault(client, [])
        end = blocks[-1].end if blocks else clock
        for _ in range(count):
            block = reader.block(client, clock)
            clock = block.end
            if block.start == end:
                blocks.append(block)
                end = clock
            elif clock > end:
                raise CodecError("expected the blocks of a client one after the other in a text's update")
    deleted = []
    for _ in range(reader.number(len(data))):
        client = reader.number(CLIENT_MAX)
        for _ in range(reader.number(len(data))):
            start = reader.number(CLOCK_MAX)
            deleted.append((client, start, start + reader.number(CLOCK_MAX - start, least=1)))
    if reader.at != len(data):
        raise CodecError(f"expected the end of a text's update, got {len(data) - reader.at} more bytes")
    return Update(runs, deleted)


def pack(runs: dict[int, list[Block]], deleted: list[tuple[int, int, int]]) -> bytes:
    """Encodes blocks and deletions as an update. The arguments are the fields of `Update`."""
    packed = bytearray(pack_number(len(runs)))
    for client, blocks in runs.items():
        for number in (len(blocks), client, blocks[0].start):
            packed += pack_number(number)
        for block in blocks:
            packed += block.data
    spans: dict[int, list[tuple[int, int]]] = {}
    for client, start, end in deleted:
        spans.setdefault(client, []).append((start, end))
    packed += pack_number(len(spans))
    for client, ranges in spans.items():
        packed += pack_number(client) + pack_number(len(ranges))
        for start, end in ranges:
            packed += pack_number(start) + pack_number(end - start)
    return bytes(packed)


def part_of(block: Block, client: int, start: int, end: int) -> Block:
    """Returns the part of a client's block within a range of clocks. The range must not split a character.

    As when the library splits a block, a later part follows the clock before it, and keeps the right neighbour.
    """
    start, end = max(start, block.start), min(end, block.end)
    if (start, end) == (block.start, block.end):
        return block
    info, needs = block.data[0], block.needs
    kind = info & ~(_HAS_LEFT | _HAS_RIGHT)
    content = pack_number(end - start)
    if kind == _STRING:
        _, at = read_varint(block.data, len(_block_head(info, needs)), 64, "an update of a text")
        units = block.data[at:].decode().encode("utf-16-le")
        text = units[2 * (start - block.start) : 2 * (end - block.start)].decode("utf-16-le").encode()
        content = pack_number(len(text)) + text
    if start > block.start and kind != _GONE:
        right = needs[-1:] if info & _HAS_RIGHT else ()
        info, needs = info | _HAS_LEFT, ((client, start - 1), *right)
    return Block(start, end, needs, _block_head(info, needs) + content)


def _block_head(info: int, needs: tuple[tuple[int, int], ...]) -> bytes:
    """Encodes what precedes the content of a block."""
    if info == _GONE:
        return bytes((info,))
    neighbours = b"".join([pack_number(client) + pack_number(clock) for client, clock in needs])
    return bytes((info,)) + (neighbours or _ROOT)


def pack_number(number: int) -> bytes:
    """Encodes an unsigned varint: seven bits per byte, the low bits first."""
    if number < 0x80:
        return bytes((number,))
    packed = bytearray()
    while number >= 0x80:
        packed.append(0x80 | number & 0x7F)
        number >>= 7
    packed.append(number)
    return bytes(packed)


class _Reader:
    """Reads an update from its beginning."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.at = 0

    def number(self, most: int, *, least: int = 0) -> int:
        """Reads a varint, and checks that it is within the bounds and in its shortest form."""
        number, at = read_varint(self._data, self.at, 64, "an update of a text")
        is_padded = at - self.at > 1 and not self._data[at - 1]
        if is_padded or not least <= number <= most:
            raise CodecError(f"expected a number in {least} .. {most} in a text's update, got {number}")
        self.at = at
        return number

    def block(self, client: int, clock: int) -> Block:
        """Reads the next block, which belongs to `client` and begins at `clock`."""
        first = self.at
        if first >= len(self._data):
            raise CodecError("update of a text ends early")
        info = self._data[first]
        self.at = first + 1
        kind = info & ~(_HAS_LEFT | _HAS_RIGHT)
        needs: tuple[tuple[int, int], ...] = ()
        if kind in {_DELETED, _STRING}:
            needs = self._neighbours(info, client, clock)
        elif info != _GONE:
            raise CodecError(f"expected characters or their places in a text's update, got a block of kind {info}")
        if kind == _STRING:
            length = self._string()
            if length > CLOCK_MAX - clock:
                raise CodecError(f"expected a clock of at most {CLOCK_MAX} in a text's update")
        else:
            length = self.number(CLOCK_MAX - clock, least=1)
        return Block(clock, clock + length, needs, self._data[first : self.at])

    def _neighbours(self, info: int, client: int, clock: int) -> tuple[tuple[int, int], ...]:
        if not info & (_HAS_LEFT | _HAS_RIGHT):
            if not self._data.startswith(_ROOT, self.at):
                raise CodecError("expected the root of a text as the parent of characters without neighbours")
            self.at += len(_ROOT)
            return ()
        needs = []
        for mark in (_HAS_LEFT, _HAS_RIGHT):
            if info & mark:
                need = self.number(CLIENT_MAX), self.number(CLOCK_MAX - 1)
                if need[0] == client and need[1] >= clock:
                    raise CodecError("expected characters beside others that were there before them")
                needs.append(need)
        return tuple(needs)

    def _string(self) -> int:
        """Skips a string, and returns its length in UTF-16 code units."""
        size = self.number(len(self._data) - self.at, least=1)
        end = self.at + size
        if end > len(self._data):
            raise CodecError("update of a text ends early")
        encoded = self._data[self.at : end]
        self.at = end
        if encoded.isascii():
            return size
        try:
            return len(encoded.decode().encode("utf-16-le")) // 2
        except UnicodeDecodeError as error:
            raise CodecError(f"expected UTF-8 in a text's update: {error}") from None
