"""Blocks: the older events of an actor's history, stored in hidden entries that belong to the actor's state.

    LIFE               the parts of the block that is not full yet: {part number: compressed events}
    LIFE.NUMBER        a full block, compressed
    LIFE part NUMBER   one part of a block that is too large for one entry
    LIFE@              base snapshots: {sequence number: type URL and bytes of the state after that event}

LIFE is the history's generation. A *part* is `PART` consecutive events, and a *block* is `BLOCK` consecutive events.
The block that is not full yet is the *open block*. Parts and blocks have fixed sequence numbers and hold only events
that a majority has confirmed. Every node therefore writes the same content, and needs no ballot for it.

A full block is compressed column by column, so an event with 138 characters of JSON takes 12 bytes. Storing each part
as a separate block would take ten times as much.
"""

import zlib
from collections.abc import Mapping, Sequence
from itertools import accumulate, islice
from typing import Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.replication.update import Part
from crdtmesh.runtime.state.history.events import Event, columns_of, event_of
from crdtmesh.runtime.state.history.tail import PART, Tail

BLOCK: Final = 256
"""The number of an actor's events that are compressed together into one stored entry, a *block*."""

PARTS: Final = BLOCK // PART

# The most entries of expired events that one write removes. The limit keeps the replication event small; later writes
# remove the rest.
CLEARED_MAX: Final = 32

EVENTS_MARK: Final[str] = companion_kinds.HISTORY_BLOCK.mark
"""Marks the entries that hold an actor's events. Their keys are the key of the state, this mark, and a suffix."""

PART_MARK: Final = f"{SEPARATOR}part{SEPARATOR}"
"""Marks the key of an entry that holds one *part* of 16 events. A block that is too large is stored as such parts."""

# The largest compressed block that is stored in one entry. Beyond this, each part of the block gets its own entry. The
# limit is low because the entry is written together with the state, which may take 3 of the 4 MiB of a write.
SHARED_BYTES_MAX: Final = 384 * 1024

OPEN_TYPE: Final[str] = companion_kinds.HISTORY_INDEX.type_name
BLOCK_TYPE: Final[str] = companion_kinds.HISTORY_BLOCK.type_name

# The limit on the decompressed size of a block of events, as a guard against corrupt data. The size of real events is
# already bounded, because they were once embedded in a state.
_UNPACKED_BYTES_MAX: Final = 64 * 1024 * 1024


# stored data: the first byte of zlib data tells compressed events from the uncompressed ones of earlier releases.
# These start with a timestamp, and no real timestamp is encoded as this byte.
_COMPRESSED: Final = b"x"

# The preset zlib dictionary. Events are compressed only 16 at a time, and would be a seventh larger without it. It is
# part of the stored format, so it must not change.
_WORDS: Final = b'localtype.googleapis.com/spawn.JSONType{"": "","":""}\xcf\x00\x00\x01'


def open_key(state: EntryKey, life: int) -> EntryKey:
    """Returns the key of the entry that collects a history's archived events until they fill a block."""
    return EntryKey(state.system, f"{state.key}{EVENTS_MARK}{life:x}", OPEN_TYPE)


def block_key(state: EntryKey, life: int, number: int) -> EntryKey:
    """Returns the key of the entry that holds a full block of a history's events. Blocks are numbered from 0."""
    return EntryKey(state.system, f"{state.key}{EVENTS_MARK}{life:x}.{number:x}", BLOCK_TYPE)


def part_key(state: EntryKey, life: int, number: int) -> EntryKey:
    """Returns the key of the entry for one part (`PART` events) of a block that is too large for a single entry."""
    return EntryKey(state.system, f"{state.key}{EVENTS_MARK}{life:x}{PART_MARK}{number:x}", BLOCK_TYPE)


def entries_of_block(replica: Replica, state: EntryKey, life: int, number: int) -> list[EntryKey]:
    """Returns the keys of the existing entries of a block of events: the full block, or its separately stored parts.

    The entry that collects the parts of the unfinished block (`open_key`) is not included.
    """
    parts = [part_key(state, life, part) for part in range(number * PARTS, (number + 1) * PARTS)]
    return [key for key in (block_key(state, life, number), *parts) if replica.peek(key) is not None]


def beginnings_key(state: EntryKey, life: int) -> EntryKey:
    """Returns the key of the entry with a history's base snapshots: the actor's state at each truncation point."""
    return EntryKey(state.system, f"{state.key}{EVENTS_MARK}{life:x}@", OPEN_TYPE)


def packed(encoded: bytes) -> bytes:
    """Compresses the encoded events of a block, column by column. Returns empty bytes if they are malformed."""
    try:
        return zlib.compress(values.encode(columns_of(encoded)))
    except CodecError:
        return b""


def unpacked(stored: object, last: int = BLOCK, most: int = BLOCK) -> list[Event]:
    """Decompresses a block of events. Returns up to `most` events, starting `last` events before the block's end.

    Returns an empty list if the block is malformed, or has fewer than `last` events because its history was truncated.
    """
    if not isinstance(stored, bytes):
        return []
    try:
        whole = values.decode(zlib.decompressobj().decompress(stored, _UNPACKED_BYTES_MAX))
        if isinstance(whole, tuple) and whole and isinstance(whole[0], tuple) and len(whole[0]) >= last:
            first = len(whole[0]) - last
            found = islice(zip(accumulate(whole[0]), *whole[1:], strict=True), first, first + most)
            return [event for each in found if (event := event_of(list(each))) is not None]
    except CodecError, TypeError, ValueError, zlib.error:
        pass
    return []


def numbered(entry: EntryView | None) -> dict[int, PlainValue]:
    """Returns the value of a map entry whose keys are decimal numbers, as a dict with integer keys."""
    held = None if entry is None else entry.value()
    return {int(name): stored for name, stored in held.items() if name.isdecimal()} if isinstance(held, Mapping) else {}


def _compressed(part: bytes) -> bytes:
    """Compresses one part (`PART` encoded events) for storage."""
    found = zlib.compressobj(zdict=_WORDS)
    return found.compress(part) + found.flush()


def part_of(stored: object) -> bytes:
    """Decompresses one stored part (`PART` encoded events). Parts that earlier versions wrote are not compressed."""
    if not isinstance(stored, bytes):
        return b""
    try:
        if not stored.startswith(_COMPRESSED):
            return stored
        return zlib.decompressobj(zdict=_WORDS).decompress(stored, _UNPACKED_BYTES_MAX)
    except zlib.error:
        return b""


def archive_changes(
    state: EntryKey, tail: Tail, entry: EntryView | None, parts: Sequence[tuple[int, bytes]]
) -> list[Part]:
    """Returns the changes that archive `parts`, which are numbered groups of `PART` consecutive events.

    Parts are collected in one entry, the *open block*, until this node has all parts of their block. They are then
    packed into the block's entry. If they outgrow SHARED_BYTES_MAX, each part gets an entry of its own instead.

    Args:
        entry: the open block.
    """
    held = {number: stored for number, stored in numbered(entry).items() if isinstance(stored, bytes)}
    new = {number: _compressed(part) for number, part in parts}
    waiting = {**held, **new}
    own: list[Part] = []
    for block in sorted({number // PARTS for number in waiting}):
        numbers = range(max(block * PARTS, tail.begin // PART), (block + 1) * PARTS)
        found = [waiting[number] for number in numbers if number in waiting]
        if found and len(found) == len(numbers) and sum(map(len, found)) <= SHARED_BYTES_MAX:
            events = b"".join([part_of(waiting.pop(number)) for number in numbers])
            own.append((block_key(state, tail.life, block), [Operation("set", (packed(events),))]))
    if sum(map(len, waiting.values())) > SHARED_BYTES_MAX:
        # stored data: an earlier release may have left up to 4 MiB of events in the unfinished block's entry, more than
        # one write can copy. These events are therefore moved out over several writes.
        copied_bytes = 0
        for number in sorted(waiting):
            if number in new or copied_bytes < SHARED_BYTES_MAX:
                copied_bytes += 0 if number in new else len(held[number])
                own.append((part_key(state, tail.life, number), [Operation("set", (waiting.pop(number),))]))
    changes = [Operation("remove", (str(number),)) for number in sorted(held) if number not in waiting]
    changes += [Operation("put", (str(number), stored)) for number, stored in new.items() if number in waiting]
    return [(open_key(state, tail.life), changes), *own] if changes else own


def truncation_changes(replica: Replica, state: EntryKey, life: int, begin: int) -> list[Part]:
    """Returns the next changes that remove a history's events and snapshots before `begin`; empty if none are left."""
    changes: list[Part] = []
    over = [place for place in numbered(replica.read(beginnings_key(state, life))) if place < begin]
    cut = [number for number in numbered(replica.read(open_key(state, life))) if (number + 1) * PART <= begin]
    for key, numbers in ((beginnings_key(state, life), over), (open_key(state, life), cut)):
        if numbers:
            changes.append((key, [Operation("remove", (str(number),)) for number in sorted(numbers)]))
    expired = truncated_entries(replica, state, life, begin)
    return changes + [(key, [Operation("clear")]) for key in expired[:CLEARED_MAX]]


def truncated_entries(replica: Replica, state: EntryKey, life: int, begin: int) -> list[EntryKey]:
    """Returns the entries whose events have all expired, oldest first. `begin` is the number of the last expired event.

    Remove them in this order. This function searches backward and stops at the first missing block, so it would never
    find older blocks behind a hole.
    """
    found: list[EntryKey] = []
    for number in range(begin // BLOCK - 1, -1, -1):
        keys = entries_of_block(replica, state, life, number)
        if not keys:
            break
        found += keys
    return found[::-1]
