"""A bounded parser for Yjs updates (version 1), which validates them before any library sees them.

An update consists of *blocks*, the consecutive items of each client with their neighbours and content, followed by the
deleted clocks. All kinds of Yjs content are accepted: text, formatting, embedded values, nested types and subdocuments.
Input that could break a library is rejected: counts that exceed the available bytes, invalid UTF-8, invalid JSON,
values that are nested too deeply, and items that depend on later items.

Clocks count UTF-16 code units of text and elements of lists, as in Yjs.

Source: `Item.write` and `readUpdate` of Yjs, whose format all its ports share.
"""

from functools import lru_cache
from typing import Final, NamedTuple

from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.yjs.text_updates import CLIENT_MAX, CLOCK_MAX, pack_number
from crdtmesh.crdts.yjs.yjs_reader import ANY, DELETED, STRING, ContentReader

GC: Final = 0
SKIP: Final = 10
"""Kinds of blocks without content: garbage-collected items, and a gap."""

IS_KEYED: Final = 0x20
_HAS_LEFT: Final = 0x80
_HAS_RIGHT: Final = 0x40
"""Marks in a block's first byte: it is the value of a key, and the neighbours that it names."""

SLICED: Final = frozenset({GC, DELETED, STRING, ANY})
"""Kinds that may be longer than one clock, and cut anywhere."""

ROOTS_MAX: Final = 4096
"""Names of texts, maps and arrays in a document. Editors have a few, and applications that name each page hundreds."""

_ROOT: Final = b"\x01"
"""How a parent begins that is a root."""

_SMALL_BYTES: Final = 256
"""What an editor sends for a few letters. Such an update is read when it is written, joined and merged, so the last
ones are remembered: about 2 KiB each."""

Place = tuple[int, int]
"""Client and clock of an item."""

Span = tuple[int, int]
"""Clocks of a client, the last one excluded."""


class Block(NamedTuple):
    """Consecutive items of one client, or placeholders for deleted items.

    Attributes:
        start: clock of the first.
        end: clock after the last.
        kind: of the content, with `IS_KEYED`.
        left: the item that it was inserted after.
        right: the item that it was inserted before.
        parent: what it is in, as encoded; empty for one with a neighbour, which is in the same.
        item: the item whose type it is in, where that is said.
        content: as encoded, without a count of its own where it may be cut.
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
    """An update, taken apart.

    Attributes:
        runs: client to its blocks, by their clocks; there may be gaps.
        deleted: client to what is deleted of it, in any order.
    """

    runs: dict[int, list[Block]]
    deleted: dict[int, list[Span]]


def parse(data: bytes, *, roots_max: int | None = None) -> Update:
    """Take an update apart. The answer may be shared: nobody changes it.

    Args:
        data: the update.
        roots_max: one with more names of roots is refused as soon as that shows.

    Raises:
        CodecError: it is none, or beyond a bound.
    Complexity: O(bytes); what it allocates is bounded by the bytes too.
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
            # Some libraries leave a text without characters where they cut one in half. Others, pycrdt before release
            # 0.14 among them, write the blocks of a client twice.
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
    """The name of the root that a parent is, as encoded; nothing for an item."""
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
    """The part of a client's block that is within some of its clocks."""
    if start == block.start and end == block.end:
        return block
    kind = block.kind & ~IS_KEYED
    content = ContentReader(block.content).part(kind, start - block.start, end - block.start)
    if start == block.start or kind == GC:
        return block._replace(start=start, end=end, content=content)
    return Block(start, end, kind, (client, start - 1), block.right, b"", None, content)


def pack(update: Update) -> bytes:
    """The bytes of an update, the greatest client first, as Yjs has them; gaps are marked."""
    packed = bytearray(pack_number(len(update.runs)))
    for client, blocks in sorted(update.runs.items(), reverse=True):
        encoded = []
        clock = blocks[0].start
        for block in blocks:
            if block.start > clock:
                encoded.append(bytes((SKIP,)) + pack_number(block.start - clock))
            encoded.append(_pack_block(block))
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


def _pack_block(block: Block) -> bytes:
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
