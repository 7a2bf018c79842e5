"""Fingerprints of a shard: bucket hashes that two replicas compare to find the entries that differ.

Entry names are hashed into 4,096 buckets. A bucket hash is the sum, modulo 2**128, of the hashes of its entries, so it
is updated by subtracting an entry's old hash and adding the new hash. Only an entry's dot store is hashed, and empty
entries are omitted. Replicas with equal entries therefore have equal bucket hashes, whatever their contexts are.

An update only marks its entry. Hashing happens in short steps when the bucket hashes are needed, and a shard has no
fingerprints at all before their first use.
"""

import hashlib
from array import array
from collections.abc import Container, Iterable, Sequence
from typing import Final

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.options import BUCKETS
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.entries.offloaded_packing import OffloadedPacking, OffloadedPackings
from crdtmesh.replication.state.entries.packing import CACHED_ROW_BYTES_MAX, canonical_in
from crdtmesh.replication.state.entries.unknown_types import canonical
from crdtmesh.replication.state.shards.shard_entries import ShardEntries

HASH_BYTES: Final = 16

# Limit on the attempts to encode a large entry in a thread. An attempt fails if the entry changes meanwhile. Once only
# entries at this limit remain, they are hashed on the event loop, because otherwise hashing might never finish.
_ATTEMPTS_MAX: Final = 4

# `hash_pending` hashes a limited number of entries per step. Encoding this many bytes counts as one more entry, so that
# large entries do not make a step slow.
_ENTRY_BYTES: Final = 512

_NOTHING: Final = bytes(HASH_BYTES)
_NO_BUCKET: Final = BUCKETS
_HASH_MODULUS: Final = 1 << (8 * HASH_BYTES)
_PERSON: Final = b"crdtmesh entry"
_PLACE: Final = b"crdtmesh bucket"


def bucket_of(name: tuple[str, str]) -> int:
    """Returns the bucket of an entry, which is the same on every node."""
    text = name[0].encode() + b"\0" + name[1].encode()
    return int.from_bytes(hashlib.blake2b(text, digest_size=2, person=_PLACE).digest(), "big") % BUCKETS


def _hash_of(name: tuple[str, str], content: bytes) -> bytes:
    hashed = hashlib.blake2b(digest_size=HASH_BYTES, person=_PERSON)
    for field in (name[0].encode(), name[1].encode()):
        hashed.update(len(field).to_bytes(4, "big") + field)
    hashed.update(content)
    return hashed.digest()


class Fingerprints:
    """Hashes of one shard's entries, summed per bucket, which replicas compare to find the entries that differ.

    Args:
        offloaded_rows: encodes the rows of large entries in a thread.
    """

    __slots__ = (
        "_attempts",
        "_awaited",
        "_bucket_hashes",
        "_buckets",
        "_entries",
        "_marks_left",
        "_offloaded_rows",
        "_prints",
        "_table",
        "_unhashed",
    )

    def __init__(self, table: ReplicaTable, entries: ShardEntries, offloaded_rows: OffloadedPackings) -> None:
        self._table = table
        self._offloaded_rows = offloaded_rows
        # For large entries, by number: the row that a thread is encoding, and how often encoding was attempted since
        # all hashes were last up to date.
        self._awaited: dict[int, OffloadedPacking] = {}
        self._attempts: dict[int, int] = {}
        self._bucket_hashes = [0] * BUCKETS
        # Each entry's current contribution to its bucket hash, by entry number; zeros if it has none.
        self._prints = bytearray()
        # The bucket of each entry, by entry number; _NO_BUCKET if it contributes nothing.
        self._buckets = array("H")
        # `_unhashed` lists the entries that must be hashed. An entry that is still an encoded row is not decoded for
        # this.
        self._entries = entries
        self._unhashed = entries.numbers()
        # An entry loses `needs_hashing` when it is packed, so it can be listed again. Duplicates are removed after this
        # many additions, because a node without peers never hashes, and its list would grow forever.
        self._marks_left = BUCKETS

    def changed(self, entry: Entry) -> None:
        """Marks an entry to be hashed again. Complexity: O(1), amortised."""
        if not entry.needs_hashing:
            entry.needs_hashing = True
            self._unhashed.append(entry.number)
            self._marks_left -= 1
            if not self._marks_left:
                self._unhashed = list(dict.fromkeys(self._unhashed))
                self._marks_left = BUCKETS + len(self._unhashed)

    def added(self, numbers: Iterable[int]) -> None:
        """Marks entries to be hashed that a shard transfer or a repair has stored as encoded rows."""
        self._unhashed += numbers

    def forget(self, entry: Entry) -> None:
        """Removes an empty entry from the bucket hashes. Call it before the entry is dropped."""
        self._replace(entry.number, entry.name, _NOTHING)

    def members(self, buckets: Iterable[int], *, without: Container[int] = ()) -> dict[int, list[int]]:
        """Returns the numbers of the non-empty entries in each of these buckets, except those in `without`.

        Reads only the entries that have no current hash, because reading all rows would stall the loop.
        """
        found: dict[int, list[int]] = {bucket: [] for bucket in buckets}
        unhashed = set(self._unhashed)
        for number in self._entries.numbers():
            if number in without:
                continue
            bucket = self._buckets[number] if number < len(self._buckets) else _NO_BUCKET
            if bucket == _NO_BUCKET or number in unhashed:
                if self._entries.is_bottom(number):
                    continue
                bucket = bucket_of(self._entries.name_of(number))
            if bucket in found:
                found[bucket].append(number)
        return found

    @property
    def is_up_to_date(self) -> bool:
        """Whether the bucket hashes are up to date."""
        return not self._unhashed

    def hash_pending(self, entries_max: int) -> bool:
        """Hashes up to `entries_max` changed entries, or fewer if they are large. Returns True if none remain."""
        awaiting: dict[int, bool] = {}
        left = entries_max
        while left > 0 and self._unhashed:
            left -= 1
            number = self._unhashed.pop()
            if number in awaiting:
                continue
            awaiting[number] = self._awaits_row(number)
            if not awaiting[number]:
                left -= self._hash_entry(number) // _ENTRY_BYTES
        later = [number for number, is_later in awaiting.items() if is_later]
        if self._unhashed or any(number in self._awaited for number in later):
            self._unhashed[:0] = later  # the list is popped from the end, so these come last
            return False
        for number in later:
            self._hash_entry(number)
        self._attempts.clear()
        return True

    def _awaits_row(self, number: int) -> bool:
        """Returns True if an entry is large and must be hashed later.

        Asks a worker thread to encode the entry, unless that is in progress or was attempted too often.
        """
        entry = None if self._entries.packed(number) is not None else self._entries.peek(number)
        row = self._awaited.pop(number, None)
        if entry is None or entry.row:
            return False
        if row is None or row.is_done or row.entry is not entry:
            attempts = self._attempts.get(number, 0)
            if attempts == _ATTEMPTS_MAX:
                return True
            row = self._offloaded_rows.ask(entry, self._table)
            if row is None:
                return False
            self._attempts[number] = attempts + 1
        self._awaited[number] = row
        return True

    def _hash_entry(self, number: int) -> int:
        """Hashes one entry. Returns the number of bytes that had to be encoded."""
        row = self._entries.packed(number)
        entry = None if row is not None else self._entries.peek(number)
        if entry is not None and entry.row:
            row = entry.row
        if row is not None:
            name, content = canonical_in(row)
            if content is not None:
                self._replace(number, name, _hash_of(name, content))
                if entry is not None:
                    entry.needs_hashing = False
                    if not entry.is_dirty and entry.size_bytes > CACHED_ROW_BYTES_MAX:
                        entry.row = b""
                return 0
            entry = self._entries.peek(number)
        if entry is None:  # it was dropped after it was marked
            return 0
        entry.needs_hashing = False
        content = b"" if entry.is_bottom else canonical(entry.data_type, entry.store, self._table)
        self._replace(number, entry.name, _hash_of(entry.name, content) if content else _NOTHING)
        return len(content)

    @property
    def sums(self) -> Sequence[int]:
        """The hash of each bucket. It is up to date only while `is_up_to_date` is true."""
        return self._bucket_hashes

    def _replace(self, number: int, name: tuple[str, str], new: bytes) -> None:
        start = number * HASH_BYTES
        if len(self._prints) < start + HASH_BYTES:
            # Over-allocate by an eighth, as Python lists do.
            count = number + 1 + number // 8
            self._prints.extend(bytes(count * HASH_BYTES - len(self._prints)))
            self._buckets.extend([_NO_BUCKET] * (count - len(self._buckets)))
        old = self._prints[start : start + HASH_BYTES]
        if old == new:
            return
        self._prints[start : start + HASH_BYTES] = new
        bucket = bucket_of(name)
        self._buckets[number] = _NO_BUCKET if new == _NOTHING else bucket
        difference = int.from_bytes(new, "big") - int.from_bytes(old, "big")
        self._bucket_hashes[bucket] = (self._bucket_hashes[bucket] + difference) % _HASH_MODULUS


def pack_bucket_hashes(sums: Sequence[int]) -> bytes:
    """Encodes bucket hashes: all of them, or only the non-zero hashes with their bucket numbers if that is shorter."""
    present = [bucket for bucket, each in enumerate(sums) if each]
    if len(present) * (2 + HASH_BYTES) < BUCKETS * HASH_BYTES:
        return b"".join(bucket.to_bytes(2, "big") + sums[bucket].to_bytes(HASH_BYTES, "big") for bucket in present)
    return b"".join(each.to_bytes(HASH_BYTES, "big") for each in sums)


def unpack_bucket_hashes(data: bytes) -> list[int] | None:
    """Decodes the result of `pack_bucket_hashes`. Returns None if the bytes are malformed."""
    if len(data) == BUCKETS * HASH_BYTES:
        return [int.from_bytes(data[at : at + HASH_BYTES], "big") for at in range(0, len(data), HASH_BYTES)]
    width = 2 + HASH_BYTES
    if len(data) % width or len(data) > BUCKETS * width:
        return None
    sums = [0] * BUCKETS
    for at in range(0, len(data), width):
        bucket = int.from_bytes(data[at : at + 2], "big")
        if bucket >= BUCKETS:
            return None
        sums[bucket] = int.from_bytes(data[at + 2 : at + width], "big")
    return sums
