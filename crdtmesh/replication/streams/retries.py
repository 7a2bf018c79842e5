"""Recognises the retries of appends, at any rate and across a partition.

A block stores a *receipt* for each append with an operation id. A node that has the receipt appends nothing. If both
sides of a partition have appended, each *copy* stays stored, and readers skip all but one, so nodes need not agree.
"""

import hashlib
import struct
from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple

import msgpack

from crdtmesh.common.sqlite_memory import MemoryDatabase
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey

RETRY_MS: Final = 600_000
"""For how long an append is recognised if a record has no time of its own. A counter's ids may return after that."""

_DIGEST_BYTES: Final = 16
_RECEIPT: Final = struct.Struct(f">{_DIGEST_BYTES}sqqq")

INDEX_BYTES_PER_BYTE: Final = 2
"""What the index takes for each stored byte of receipts: one copy in the block's summary, and one in SQLite."""

# Far above all real numbers and times, and so far below SQLite's limit that no sum overflows.
_NUMBER_MAX: Final = 10**18


class Receipt(NamedTuple):
    """The part of an append that lies in one block.

    Attributes:
        first, last: the numbers of its records.
        sent_ms: when it was appended, by its node's wall clock; 0 if each record has a time of its own.
    """

    digest: bytes
    first: int
    last: int
    sent_ms: int


def request_digest(
    head: EntryKey, operation_id: str, retention_ms: int, records: Iterable[tuple[int | None, str, PlainValue]]
) -> bytes:
    """Returns a hash of an append, whose records have their own time or None, a key and a value.

    The records count, because a program may use an id again for other records after ten minutes.
    """
    canonical = [(at_ms, key, _sorted(value)) for at_ms, key, value in records]
    return hashlib.blake2b(msgpack.packb((head.system, head.key, operation_id, retention_ms, canonical))).digest()


def _sorted(value: Any) -> Any:
    """Sorts the keys of all maps, because a retry may have them in another order."""
    if isinstance(value, dict):
        return {key: _sorted(value[key]) for key in sorted(value)}
    return [_sorted(each) for each in value] if isinstance(value, tuple) else value


def part_digest(request: bytes, start: int, count: int) -> bytes:
    """Returns the digest of `count` records of an append, from its position `start` on."""
    return hashlib.blake2b(request + f"{start}/{count}".encode(), digest_size=_DIGEST_BYTES).digest()


def pack(receipts: Iterable[Receipt]) -> bytes:
    """Returns the stored form of receipts."""
    return b"".join([_RECEIPT.pack(each.digest, each.first, each.last, each.sent_ms) for each in receipts])


def unpack(data: bytes) -> list[Receipt]:
    """Parses the result of `pack`, and leaves out whatever it cannot have written."""
    if len(data) % _RECEIPT.size:
        return []
    receipts = [Receipt(each[0], each[1], each[2], each[3]) for each in _RECEIPT.iter_unpack(data)]
    return [each for each in receipts if 0 <= each.first <= each.last < _NUMBER_MAX and 0 <= each.sent_ms < _NUMBER_MAX]


class ReceiptIndex:
    """The receipts of all streams of a node, by their digests. A stream's index gives each of its blocks a number."""

    def __init__(self) -> None:
        self._database: MemoryDatabase | None = None
        self._last_block = 0

    def new_block(self) -> int:
        """Returns a number that no other block has."""
        self._last_block += 1
        return self._last_block

    def add(self, block: int, receipts: Sequence[Receipt]) -> None:
        """Adds receipts of a block."""
        if self._database is None:
            self._database = MemoryDatabase()
            self._database.execute(
                "create table receipts (digest, sent_ms, block, first, last, "
                "primary key (digest, sent_ms, block, first)) without rowid"
            )
        rows = [(each.digest, each.sent_ms, block, each.first, each.last) for each in receipts]
        self._database.executemany("insert or ignore into receipts values (?, ?, ?, ?, ?)", rows)

    def remove(self, block: int, receipts: Sequence[Receipt]) -> None:
        """Removes receipts of a block."""
        if self._database is not None:
            rows = [(each.digest, each.sent_ms, block, each.first) for each in receipts]
            self._database.executemany(
                "delete from receipts where (digest, sent_ms, block, first) = (?, ?, ?, ?)", rows
            )

    def find(self, digest: bytes, sent_ms: int) -> list[tuple[int, Receipt]]:
        """Returns the block and the receipt of each copy of an append."""
        if self._database is None:
            return []
        rows = self._database.execute(
            "select block, first, last, sent_ms from receipts where digest = ? and sent_ms between ? and ?",
            (digest, sent_ms - RETRY_MS, sent_ms + RETRY_MS),
        ).fetchall()
        return [(row[0], Receipt(digest, row[1], row[2], row[3])) for row in rows]
