"""A bounded parser for Yjs updates (version 1), which validates them before any library sees them.

An update consists of *blocks*, the consecutive items of each client with their neighbours and content, followed by the
deleted clocks. All kinds of Yjs content are accepted: text, formatting, embedded values, nested types and subdocuments.
Input that could break an editor is rejected: counts that exceed the available bytes, invalid UTF-8, invalid JSON,
values that are nested too deeply, and items that depend on later items.

Clocks count UTF-16 code units of text and elements of lists, as in Yjs.

Source: `Item.write` and `readUpdate` of Yjs, whose format all its ports share.
"""

from functools import lru_cache
from typing import Final, NamedTuple

from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs.text_updates import CLIENT_MAX, CLOCK_MAX, pack_number
from crdtmesh.crdts.yjs.yjs_reader import ANY, DELETED, JSON, STRING, ContentReader

GC: Final = 0
SKIP: Final = 10
"""Kinds of blocks without content: garbage-collected items, and a gap."""

IS_KEYED: Final = 0x20
_HAS_LEFT: Final = 0x80
_HAS_RIGHT: Final = 0x40
"""Flags in a block's first byte: the item is a map value, has a left neighbour, or has a right neighbour."""

SLICED: Final = frozenset({GC, DELETED, JSON, STRING, ANY})
"""Content kinds that can span several clocks and can be split at any clock."""

ROOTS_MAX: Final = 4096
"""Maximum number of named root types in a document. Editors use a few, and apps with one per page use hundreds."""

_ROOT: Final = b"\x01"
"""The first byte of an encoded parent that is a root type."""

_SMALL_BYTES: Final = 256
"""Updates up to this size, a few keystrokes, are cached after parsing at about 2 KiB each.

Without the cache, an update would be parsed again when it is written, joined and merged.
"""

Place = tuple[int, int]
"""Client and clock of an item."""

Span = tuple[int, int]
"""A half-open range of one client's clocks."""


class Block(NamedTuple):
    """Consecutive items of one client, or placeholders for deleted items.

    Attributes:
        start: clock of the first item.
        end: clock after the last item.
        kind: the content kind, possibly with the `IS_KEYED` flag.
        left: the item that the block was inserted after.
        right: the item that the block was inserted before.
        parent: the encoded parent. Empty if the block has a neighbour, whose parent it shares.
        item: the id of the item that contains the parent type; None if the parent is a root type or `parent` is empty.
        content: the encoded content, without a length prefix for the `SLICED` kinds.
    """

    start: int
    end: int
    kind: int
    left: Place | None
    right: Place | None
    parent: bytes
    item: Place | None
    content: bytes


class Update(NamedTuple):
    """A parsed update.

    Attributes:
        runs: each client's blocks, sorted by clock. There may be gaps.
        deleted: each client's deleted ranges, in any order.
    """

    runs: dict[int, list[Block]]
    deleted: dict[int, list[Span]]


def parse(data: bytes, *, roots_max: int | None = None) -> Update:
    """Parses and validates an update. The result may be cached and shared, so callers must not modify it.

    Args:
        data: the encoded update.
        roots_max: parsing fails as soon as the update exceeds this many named roots.

    Raises:
        CodecError: the update is malformed or exceeds a limit.

    Complexity: O(bytes) in time and memory.
    """
    return _parse_small(data) if len(data) <= _SMALL_BYTES else _parse(data, roots_max)


def _parse(data: bytes, roots_max: int | None = None) -> Update:
    reader = ContentReader(data)
    runs: dict[int, list[Block]] = {}
    roots: set[bytes] = set()
    for _ in range(reader.number(len(data))):
        count, client, clock = reader.number(len(data)), reader.number(CLIENT_MAX), reader.number(CLOCK_MAX)
        blocks = runs.get(client, [])
        end = blocks[-1].end if blocks else 0
        for _ in range(count):
            block = _read_block(reader, client, clock)
            if block.start < end < block.end:
                raise CodecError("expected the blocks of a client one after the other in a document's update")
            # Skip empty and repeated blocks. Some libraries leave an empty string when they split a surrogate pair.
            # Others, including pycrdt before 0.14, write a client's blocks twice.
            if block.kind != SKIP and block.end > clock and block.start >= end:
                blocks.append(block)
            clock = block.end
            if roots_max is not None and block.parent[:1] == _ROOT:
                roots.add(root_of(block.parent))
                if len(roots) > roots_max:
                    raise CodecError(f"expected at most {roots_max} names of roots in a document, got more")
        if blocks:
            runs[client] = blocks
    deleted: dict[int, list[Span]] = {}
    for _ in range(reader.number(len(data))):
        spans = deleted.setdefault(reader.number(CLIENT_MAX), [])
        for _ in range(reader.number(len(data))):
            start = reader.number(CLOCK_MAX)
            length = reader.number(CLOCK_MAX - start)
            if length:
                spans.append((start, start + length))
    if reader.at != len(data):
        raise CodecError(f"expected the end of a document's update, got {len(data) - reader.at} more bytes")
    return Update(runs, deleted)


_parse_small = lru_cache(maxsize=2048)(_parse)


def root_of(parent: bytes) -> bytes:
    """Returns the root name in an encoded parent, or empty bytes if the parent is an item."""
    if parent[:1] != _ROOT:
        return b""
    reader = ContentReader(parent)
    reader.at = 1
    return reader.binary()


def _read_block(reader: ContentReader, client: int, clock: int) -> Block:
    info = reader.byte()
    if info in {GC, SKIP}:
        return Block(clock, clock + reader.number(CLOCK_MAX - clock), info, None, None, b"", None, b"")
    kind = info & 0x1F
    left = _neighbour(reader, client, clock) if info & _HAS_LEFT else None
    right = _neighbour(reader, client, clock) if info & _HAS_RIGHT else None
    parent, item = b"", None
    if left is None and right is None:
        first = reader.at
        if reader.number(1):
            reader.text()
        else:
            item = _neighbour(reader, client, clock)
        if info & IS_KEYED:
            reader.text()
            kind |= IS_KEYED
        parent = reader.data[first : reader.at]
    length, content = reader.content(info & 0x1F)
    if length > CLOCK_MAX - clock:
        raise CodecError(f"expected clocks of at most {CLOCK_MAX} in a document's update")
    return Block(clock, clock + length, kind, left, right, parent, item, content)


def _neighbour(reader: ContentReader, client: int, clock: int) -> Place:
    place = reader.number(CLIENT_MAX), reader.number(CLOCK_MAX - 1)
    if place[0] == client and place[1] >= clock:
        raise CodecError("expected items beside others that were there before them")
    return place


def cut(client: int, block: Block, start: int, end: int) -> Block:
    """Returns the part of a block that covers the clocks [start, end)."""
    if start == block.start and end == block.end:
        return block
    kind = block.kind & ~IS_KEYED
    content = ContentReader(block.content).part(kind, start - block.start, end - block.start)
    if start == block.start or kind == GC:
        return block._replace(start=start, end=end, content=content)
    return Block(start, end, kind, (client, start - 1), block.right, b"", None, content)


def pack(update: Update) -> bytes:
    """Encodes an update. Clients are in descending order, as in Yjs, and gaps become `SKIP` blocks."""
    packed = bytearray(pack_number(len(update.runs)))
    for client, blocks in sorted(update.runs.items(), reverse=True):
        encoded = []
        clock = blocks[0].start
        for block in blocks:
            if block.start > clock:
                encoded.append(bytes((SKIP,)) + pack_number(block.start - clock))
            encoded.append(pack_block(block))
            clock = block.end
        for number in (len(encoded), client, blocks[0].start):
            packed += pack_number(number)
        packed += b"".join(encoded)
    spans = {client: spans for client, spans in update.deleted.items() if spans}
    packed += pack_number(len(spans))
    for client in sorted(spans, reverse=True):
        packed += pack_number(client) + pack_number(len(spans[client]))
        for start, end in spans[client]:
            packed += pack_number(start) + pack_number(end - start)
    return bytes(packed)


def pack_block(block: Block) -> bytes:
    """Encodes one block, without its client and clock."""
    length, kind = block.end - block.start, block.kind & ~IS_KEYED
    if kind == GC:
        return bytes((GC,)) + pack_number(length)
    left, right = block.left, block.right
    info = block.kind | (_HAS_LEFT if left else 0) | (_HAS_RIGHT if right else 0)
    packed = bytearray((info,))
    for place in (left, right):
        if place is not None:
            packed += pack_number(place[0]) + pack_number(place[1])
    packed += block.parent
    if kind in SLICED:
        packed += pack_number(len(block.content) if kind == STRING else length)
    return bytes(packed + block.content)
