"""Joins the rows of a repair (`packed_block`) into a shard.

A row that equals the join is kept as it is (`divergence`). Any other row is joined by its type's `absorb`, once for
each frequent shape (`shaped_joins`). The entries are packed first and stay packed, so a large merge works on lists of
rows, and does not pass through the cache of decoded entries.
"""

from collections.abc import Sequence
from itertools import compress, repeat, starmap
from operator import ne, not_
from typing import Any, Final, NamedTuple, cast

from crdtmesh.crdts.core.base import Delta
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.scalars import unpack_own
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.hidden import rules as hidden_rules
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.columns import grouped, picked
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.entries.events import EntryName, covers
from crdtmesh.replication.state.entries.packed_block import PackedBlock, events_in, valid_rows
from crdtmesh.replication.state.entries.packed_shapes import Alike, sort_by_shape
from crdtmesh.replication.state.entries.packing import write_row
from crdtmesh.replication.state.entries.shaped_joins import join_alike
from crdtmesh.replication.state.shards.shard import Change, Shard


class Replaced(NamedTuple):
    """Packed entries of one type that have changed: their UTF-8 keys, their new rows and their previous versions."""

    type_name: str
    keys: Sequence[bytes]
    rows: Sequence[bytes]
    versions: list[int]


class PackedJoin:
    """The rows of a block that have events which the shard lacks. Creating it validates them, and changes no value.

    Args:
        base: the context of the repair, which the shard must have applied.
        alike_min: how many rows make a shape frequent.

    Attributes:
        changes: after `apply`, the decoded entries that changed.
        packed: the changes of packed entries, which are neither empty nor hidden.
        companions: the companion entries among `packed`, each with its new state.
        unchanged: the names of the other entries.

    Raises:
        CodecError: a row is malformed.
        LimitExceeded: too many entries.
    """

    def __init__(self, shard: Shard, block: PackedBlock, base: CausalContext, alike_min: int) -> None:
        self._alike_min: Final = alike_min
        self._shard: Final = shard
        self._block: Final = block
        self._events: Final = events_in(block)
        # All rows share this context, because a dot of another entry is never live in an entry.
        self._covered: Final = base.union(self._events)
        self._positions: Final = self._fresh_positions()
        self._data: Final = picked(block.rows, self._positions)
        rows = valid_rows(self._data, shard.table, alike_min)
        self._rows: Final = rows
        shard.entries.require_room(len(self._data))
        # For each row, the number of its entry, and that entry's row if it stays packed; see `replaceable`.
        self._numbers: Final = [-1] * len(self._data)
        self._before: Final[list[bytes | None]] = [None] * len(self._data)
        self._has_companions: Final = SEPARATOR in "".join(rows.texts)
        self._outside: Final = rows.outside(self._covered)
        # The stores of the entries that were packed for this join, which saves decoding them again.
        self._stores: Final[dict[int, Any]] = {}
        self._by_type: Final = list(grouped(rows.types))
        self._pack_entries()
        self._entries: Final = {at: self._entry(at) for at, row in enumerate(self._before) if row is None}
        self.changes: Final[list[Change]] = []
        self.packed: Final[list[Replaced]] = []
        self.companions: Final[list[tuple[EntryKey, Any]]] = []
        self.unchanged: Final[list[EntryName]] = []

    @property
    def has_news(self) -> bool:
        """Whether the block has an event that the shard has not applied."""
        return bool(self._data)

    def _fresh_positions(self) -> Sequence[int]:
        applied = self._shard.applied
        if self._events.issubset(applied):
            return []
        if self._events.isdisjoint(applied):
            return range(len(self._block.rows))
        fresh: set[int] = set()
        for firsts, stops, owners in self._block.ranges:
            for first, stop, owner in zip(firsts, stops, owners, strict=True):
                if not covers(applied, first, stop - 1):
                    fresh.add(owner)
        return sorted(fresh)

    def _pack_entries(self) -> None:
        """Fills `_numbers` and `_before`. An entry is encoded for this only if its type's rows are joined by shape."""
        rows, unusual = self._rows, self._outside.union(self._unusual())
        shaped = {group.shape.row.name.type_name for group in rows.alike}
        for members in self._by_type:
            chosen = [at for at in members if at not in unusual] if unusual else members
            type_name, keys = rows.types[members[0]], picked(rows.keys, chosen)
            numbers, found = self._shard.entries.replaceable(type_name, keys, self._stores, encodes=type_name in shaped)
            for at, number, row in zip(chosen, numbers, found, strict=True):
                self._numbers[at], self._before[at] = number, row

    def _unusual(self) -> Sequence[int]:
        """Returns the entries of `_mesh` and most companions, whose changed parts the runtime needs to know."""
        keys = self._rows.texts
        if self._shard.system == MESH_SYSTEM:
            return range(len(keys))
        if not self._has_companions:
            return ()
        return [at for at, key in enumerate(keys) if SEPARATOR in key and not hidden_rules.is_announced_in_steps(key)]

    def _entry(self, at: int) -> Entry:
        row = self._rows.row(at)
        return self._shard.entries.make(row.name, row.data_type)

    def apply(self, diverged: set[int] | None) -> None:
        """Joins the rows, and marks their events as applied. `diverged` is the result of `Divergence.of`."""
        numbers, before = self._numbers, self._before
        after = list(self._data)
        pending = {
            at for at, row in enumerate(before) if row is not None and (diverged is None or numbers[at] in diverged)
        }
        for group in self._rows.alike:
            members = [index for index, at in enumerate(group.positions) if at in pending and before[at]]
            if len(members) >= self._alike_min:
                self._join_alike(group.part(members), after, pending)
        for at in sorted(pending):
            after[at] = self._joined(at)
        for at in [at for at, row in enumerate(after) if not row]:  # an empty entry is never packed
            self._entries[at], before[at] = self._entry(at), None
        for at, entry in self._entries.items():
            stays_packed = diverged is not None and entry.number not in diverged and at not in self._outside
            numbers[at] = self._join_decoded(entry, at, after[at] if stays_packed else b"")
        for positions in self._by_type:
            packed = [at for at in positions if before[at] is not None] if self._entries else positions
            if changed := self._changed(packed, after):
                self._replace(changed, after)
        owners = [-1] * len(self._block.rows)
        for position, number in zip(self._positions, numbers, strict=True):
            owners[position] = number
        self._shard.learn_rows(self._block.ranges, owners, self._events)

    def _join_alike(self, group: Alike, after: list[bytes], pending: set[int]) -> None:
        """Joins those rows of one shape whose entries have a frequent shape too, and removes them from `pending`."""
        shard, alike_min = self._shard, self._alike_min
        try:
            groups, _ = sort_by_shape(unpack_own(self._rows_before(group.positions)), shard.table, alike_min)
        except CodecError:  # `_joined` reports a damaged row of this node
            return
        for ours in groups:
            theirs = group.part(ours.positions)
            for positions, rows in join_alike(
                ours, theirs, known=shard.known, covered=self._covered, join=self._joined, alike_min=alike_min
            ):
                for at, row in zip(positions, rows, strict=True):
                    after[at] = row
            pending.difference_update(theirs.positions)

    def _rows_before(self, positions: Sequence[int]) -> Sequence[bytes]:
        """Returns the present rows of packed or new entries."""
        return cast("Sequence[bytes]", picked(self._before, positions))

    def _joined(self, at: int) -> bytes:
        """Returns the join of a row and its packed or new entry, or nothing if that is empty."""
        shard, before = self._shard, self._before[at]
        name, data_type, _, theirs = self._rows.row(at)
        if (ours := self._stores.pop(self._numbers[at], None)) is None:
            ours = shard.entries.decode(self._numbers[at], before).store if before else data_type.bottom()
        store, touched = data_type.absorb(ours, shard.known, Delta(theirs, self._covered))
        if data_type.is_bottom(store):
            return b""
        return write_row(name, data_type, store, shard.table) if touched else before or b""

    def _join_decoded(self, entry: Entry, at: int, packed_form: bytes) -> int:
        """Joins a row into a decoded entry, and returns its number. `packed_form` is the resulting row, if known."""
        _, data_type, _, theirs = self._rows.row(at)
        if at in self._outside:  # two machines may have used one replica id; see `missing_parts`
            theirs = data_type.restrict(theirs, self._covered.__contains__)
        touched = self._shard.join_row(entry, Delta(theirs, self._covered), packed_form)
        if touched:
            self.changes.append((entry, touched))
        else:
            self.unchanged.append(entry.name)
        return entry.number

    def _changed(self, positions: Sequence[int], after: list[bytes]) -> Sequence[int]:
        """Returns the packed and new entries that the join changes, and lists the others in `unchanged`."""
        differs = list(map(ne, self._rows_before(positions), picked(after, positions)))
        if all(differs):
            return positions
        for at in compress(positions, map(not_, differs)):
            self.unchanged.append(EntryName(self._rows.texts[at], self._rows.types[at]))
        return list(compress(positions, differs))

    def _replace(self, members: Sequence[int], after: list[bytes]) -> None:
        """Stores the joined rows of packed and new entries of one type."""
        shard, texts, type_name = self._shard, self._rows.texts, self._rows.types[members[0]]
        for at in [at for at in members if self._numbers[at] < 0]:
            self._numbers[at] = shard.entries.reserve((texts[at], type_name))
        keys = list(zip(repeat(shard.system), picked(texts, members), repeat(type_name)))
        numbers, rows = picked(self._numbers, members), picked(after, members)
        versions = shard.put_rows(keys, numbers, self._rows_before(members), rows)
        self.packed.append(Replaced(type_name, picked(self._rows.keys, members), rows, versions))
        if self._has_companions:
            for key, number, row in zip(starmap(EntryKey, keys), numbers, rows, strict=True):
                if SEPARATOR in key.key:
                    self.companions.append((key, shard.entries.decode(number, row).store))
