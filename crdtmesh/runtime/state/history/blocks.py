"""Blocks: the events of a history that all nodes keep, beside the state that they led to.

    LIFE          the parts of the block that is not full yet: {number of the part: events, compressed}
    LIFE.NUMBER   a full block, compressed
    LIFE@         the state that the cut events up to a place had led to: {place: the parts of an Any}

A part, and a block, has fixed places, and holds only events that a majority has confirmed. So a node that writes one
writes the same as any other node, and needs no ballot for it.

Full blocks take 12 bytes for an event of 138 characters of JSON: their columns are compressed one after the other.
Events that are rewritten for each further one, or kept in a block for each part, would cost ten times as much.
"""

import zlib
from collections.abc import Mapping, Sequence
from itertools import accumulate, islice
from typing import Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entry import EntryView
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.update import Part
from crdtmesh.runtime.state.history.events import Event, columns_of, event_of
from crdtmesh.runtime.state.history.tail import PART, Tail

BLOCK: Final = 256
"""Places of a block."""

PARTS: Final = BLOCK // PART

# Entries that one write removes: the others have their turn soon, and the event stays small.
CLEARED_MAX: Final = 32

EVENTS_MARK: Final = f"{SEPARATOR}events{SEPARATOR}"
"""Between the key of a state and the name of an entry that keeps its events."""

OPEN_TYPE: Final = "LWWMap"
BLOCK_TYPE: Final = "FWWRegister"

# The greatest size of a block when it is unpacked: events are bounded by the state that carries them.
_UNPACKED_BYTES_MAX: Final = 64 * 1024 * 1024


# So begins what zlib writes, and no event: its time would be a tenth of a second after 1970.
_COMPRESSED: Final = b"x"

# A part is short, and would take a seventh more if it had to say these itself. They are a part of the format.
_WORDS: Final = b'localtype.googleapis.com/spawn.JSONType{"": "","":""}\xcf\x00\x00\x01'


def open_key(state: EntryKey, life: int) -> EntryKey:
    """Where the parts of the open block are."""
    return EntryKey(state.system, f"{state.key}{EVENTS_MARK}{life:x}", OPEN_TYPE)


def block_key(state: EntryKey, life: int, number: int) -> EntryKey:
    """Where a full block is; the first one has number 0."""
    return EntryKey(state.system, f"{state.key}{EVENTS_MARK}{life:x}.{number:x}", BLOCK_TYPE)


def beginnings_key(state: EntryKey, life: int) -> EntryKey:
    """Where the state is that the events up to a place had led to, when these were cut."""
    return EntryKey(state.system, f"{state.key}{EVENTS_MARK}{life:x}@", OPEN_TYPE)


def packed(encoded: bytes) -> bytes:
    """The events of a block, compressed: the columns one after the other. Empty if the events can't be read."""
    try:
        return zlib.compress(values.encode(columns_of(encoded)))
    except CodecError:
        return b""


def unpacked(kept: object, last: int = BLOCK, most: int = BLOCK) -> list[Event]:
    """The events of a block, or the first ones of its last ones; no events from data that can't be read."""
    if not isinstance(kept, bytes):
        return []
    try:
        whole = values.decode(zlib.decompressobj().decompress(kept, _UNPACKED_BYTES_MAX))
        if isinstance(whole, tuple) and whole and isinstance(whole[0], tuple):
            first = max(0, len(whole[0]) - last)
            found = islice(zip(accumulate(whole[0]), *whole[1:], strict=True), first, first + most)
            return [event for each in found if (event := event_of(list(each))) is not None]
    except (CodecError, TypeError, ValueError, zlib.error):
        pass
    return []


def numbered(entry: EntryView | None) -> dict[int, PlainValue]:
    """The items of a history's map: the parts of the open block by number, or beginnings by place."""
    held = None if entry is None else entry.value()
    return {int(name): kept for name, kept in held.items() if name.isdecimal()} if isinstance(held, Mapping) else {}


def open_parts(entry: EntryView | None) -> dict[int, bytes]:
    """The parts of the open block, by number."""
    return {number: part_of(kept) for number, kept in numbered(entry).items()}


def _compressed(part: bytes) -> bytes:
    """The events of a part, as the open block has them."""
    found = zlib.compressobj(zdict=_WORDS)
    return found.compress(part) + found.flush()


def part_of(kept: object) -> bytes:
    """The events of a part of the open block. Those that earlier builds have written are not compressed."""
    if not isinstance(kept, bytes):
        return b""
    try:
        if not kept.startswith(_COMPRESSED):
            return kept
        return zlib.decompressobj(zdict=_WORDS).decompress(kept, _UNPACKED_BYTES_MAX)
    except zlib.error:
        return b""


def keeping(state: EntryKey, tail: Tail, entry: EntryView | None, parts: Sequence[tuple[int, bytes]]) -> list[Part]:
    """The changes that keep further parts beside a state: in the open block, or in full ones where they fill these.

    Where a part has not arrived at this node yet, the others wait for it in the open block.
    """
    changes: list[Operation] = []
    full: list[Part] = []
    filled = {number // PARTS for number, _ in parts if (number + 1) % PARTS == 0}
    held = open_parts(entry) if filled else {}
    after = {**held, **dict(parts)}
    gone: set[int] = set()
    for block in sorted({number // PARTS for number in held} | filled) if filled else ():
        numbers = range(max(block * PARTS, tail.begin // PART), (block + 1) * PARTS)
        if all(number in after for number in numbers):
            events = b"".join([after[number] for number in numbers])
            full.append((block_key(state, tail.life, block), [Operation("set", (packed(events),))]))
            gone.update(numbers)
    changes += [Operation("remove", (str(number),)) for number in sorted(gone) if number in held]
    changes += [Operation("put", (str(number), _compressed(part))) for number, part in parts if number not in gone]
    return [(open_key(state, tail.life), changes), *full] if changes else full


def clearing(replica: Replica, state: EntryKey, life: int, begin: int) -> list[Part]:
    """The changes that remove the data before a history's beginning, some at a time; none when all is gone."""
    changes: list[Part] = []
    over = [place for place in numbered(replica.read(beginnings_key(state, life))) if place < begin]
    cut = [number for number in numbered(replica.read(open_key(state, life))) if (number + 1) * PART <= begin]
    for key, numbers in ((beginnings_key(state, life), over), (open_key(state, life), cut)):
        if numbers:
            changes.append((key, [Operation("remove", (str(number),)) for number in sorted(numbers)]))
    for number in range(begin // BLOCK - 1, -1, -1):
        key = block_key(state, life, number)
        if replica.read(key) is None or len(changes) > CLEARED_MAX:
            break
        changes.append((key, [Operation("clear")]))
    return changes
