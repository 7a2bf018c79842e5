"""The ledger: a permanent, replicated record of folding, against which an old disk is checked (`admission`).

A `Seal` fixes the events of a run before it is folded. A `FoldRecord` numbers the commits in which a run has folded.
A disk may return at any time, so records are never removed. They are stored in pages that fill up one after the other,
so that two nodes usually differ only in the last page.
"""

import hashlib
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.bases import count_dots
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards.systems import Systems

# The braces put all pages into one shard.
_PREFIX: Final = mesh_kinds.RUN_LEDGER.prefix
_TYPE: Final = mesh_kinds.RUN_LEDGER.type_name

# Records after which a new page begins. A start adds at most two, and a page is decoded in about a millisecond.
_PAGE_RECORDS: Final = 256


class Seal(NamedTuple):
    """An ended run that may be folded, and the number of its events that all members had (`count_events`)."""

    run: bytes
    events: int


class FoldRecord(NamedTuple):
    """The commits in which a run has folded totals.

    A run continues the numbers of its node. Overlapping numbers therefore prove that two copies of a disk have folded
    without knowing of each other.

    Attributes:
        first, last: the numbers of its first and its latest such commit.
        events: the number of its events after the latest such commit.
    """

    run: bytes
    node: str
    first: int
    last: int
    events: int

    def conflicts_with(self, other: FoldRecord) -> bool:
        """Returns whether both runs may have folded the same totals."""
        is_rival = self.node == other.node and self.run != other.run
        return is_rival and self.first <= other.last and other.first <= self.last


class Page(NamedTuple):
    """The sorted records of one entry, with the entry's version and a checksum that is equal for equal records."""

    version: int
    checksum: bytes
    seals: list[Seal]
    folds: list[FoldRecord]


class Ledger:
    """An index of the ledger's entries. `refresh` brings it up to date.

    Attributes:
        pages: by the key of their entry.
        seals: the sealed number of events, by run.
        folds: the latest record of each run that has folded.
        announced: the records that peers have shown in `admission`, until their pages arrive. The index includes them.
    """

    def __init__(self, systems: Systems) -> None:
        self._systems: Final = systems
        self.pages: Final[dict[str, Page]] = {}
        self.seals: Final[dict[bytes, int]] = {}
        self.folds: Final[dict[bytes, FoldRecord]] = {}
        self.announced: Final[set[Seal | FoldRecord]] = set()

    def refresh(self, pages_max: int = sys.maxsize) -> bool:
        """Reads the pages that have changed. Returns False if more than `pages_max` have, and some are left."""
        count = 0
        shard = self._systems.find_for(page_key(_PREFIX))
        for name in [] if shard is None else shard.entries.keys_below(_PREFIX, _TYPE):
            key = name.decode()
            view = self._systems.peek(page_key(key))
            if view is None or (key in self.pages and self.pages[key].version == view.version):
                continue
            count += 1
            if count > pages_max:
                return False
            value = view.value()
            page = self.pages[key] = _read_page(view.version, value.values() if isinstance(value, Mapping) else ())
            self._index(page.seals, page.folds)
            self.announced.difference_update(page.seals, page.folds)
        return True

    def unknown(self, seals: Iterable[Seal], folds: Iterable[FoldRecord]) -> tuple[list[Seal], list[FoldRecord]]:
        """Returns those of these records that would change the index."""
        self.refresh()
        new_seals = [seal for seal in seals if seal.events < self.seals.get(seal.run, sys.maxsize)]
        return new_seals, [
            each for each in folds if each.run not in self.folds or self.folds[each.run].last < each.last
        ]

    def announce(self, seals: Sequence[Seal], folds: Sequence[FoldRecord]) -> None:
        """Adds a result of `unknown` to the index, so that it applies before the folds that it describes arrive."""
        self.announced.update(seals, folds)
        self._index(seals, folds)

    def _index(self, seals: Iterable[Seal], folds: Iterable[FoldRecord]) -> None:
        for seal in seals:
            self.seals[seal.run] = min(seal.events, self.seals.get(seal.run, seal.events))
        for record in folds:
            known = self.folds.setdefault(record.run, record)
            if known.last < record.last:
                self.announced.discard(known)
                self.folds[record.run] = record

    def open_page(self) -> EntryKey:
        """Returns the key of the page for new records."""
        return page_key(f"{_PREFIX}{(len(self.seals) + len(self.folds)) // _PAGE_RECORDS:06}")

    def last_number(self, node: str) -> int:
        """Returns the highest number in a node's fold records, or 0."""
        return max([record.last for record in self.folds.values() if record.node == node], default=0)


def page_key(key: str) -> EntryKey:
    """Returns the full key of a page."""
    return EntryKey(MESH_SYSTEM, key, _TYPE)


def sealing(run: bytes, systems: Systems) -> Operation:
    """Returns the operation that seals a run with the events that are applied here."""
    events = count_events(run, systems)
    return Operation("put", (f"{run.hex()}:{events}", (run, events)))


def recording(record: FoldRecord) -> Operation:
    """Returns the operation that stores a fold record."""
    return Operation("put", (record.run.hex(), (record.run, record.node, record.first, record.last, record.events)))


def count_events(run: bytes, systems: Systems) -> int:
    """Returns the number of a run's dots that are applied in users' systems."""
    count = 0
    for system in systems.all():
        replica = system.table.find(run)
        if replica is not None and system.name != MESH_SYSTEM:
            count += sum([count_dots(shard.applied.bounds_of(replica)) for shard in system])
    return count


def _read_page(version: int, values: Iterable[object]) -> Page:
    seals: list[Seal] = []
    folds: list[FoldRecord] = []
    for value in values:
        if not isinstance(value, list | tuple):
            continue
        types = [type(each) for each in value]
        if types == [bytes, int]:
            seals.append(Seal(value[0], value[1]))
        elif types == [bytes, str, int, int, int]:
            folds.append(FoldRecord(value[0], value[1], value[2], value[3], value[4]))
    seals.sort()
    folds.sort()
    hashed = hashlib.blake2b(digest_size=8)
    hashed.update(b"".join([b"%b%d," % (seal.run, seal.events) for seal in seals]))
    hashed.update(b"".join([b"%b%d;" % (record.run, record.last) for record in folds]))
    return Page(version, hashed.digest(), seals, folds)
