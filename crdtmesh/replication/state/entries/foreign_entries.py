"""Validates the rows that a peer has sent, so that they may be stored as they are."""

from collections.abc import Sequence
from operator import itemgetter
from typing import Final

from crdtmesh.crdts.core.codec import FORMAT, Reader
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.scalars import unpack_messages
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.options import ALIKE_MIN, NAME_BYTES_MAX
from crdtmesh.replication.state.entries.columns import grouped, picked
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.entries.named_entries import NamedEntries
from crdtmesh.replication.state.entries.packed_shapes import KEY_AT, TYPE_AT, Alike, Items, sort_by_shape
from crdtmesh.replication.state.entries.packing import UnpackedEntry, read_items

# The format, the replica ids, a key, a type, a context and a store.
_ITEMS_MIN: Final = 6


class ForeignEntries:
    """Valid rows. Those of a frequent shape are not decoded.

    Args:
        table: the replica ids that the shard knows; not modified.
        alike_min: how many rows make a shape frequent.

    Attributes:
        texts, types: the key and the type of each row.
        keys: the keys in UTF-8.
        alike: the rows of frequent shapes.
        decoded: all other rows, by position.

    Raises:
        CodecError: a row is malformed or uses replica ids that are not in `table`. All must be discarded.
    """

    def __init__(self, rows: Sequence[bytes], table: ReplicaTable, alike_min: int = ALIKE_MIN) -> None:
        self._table: Final = table
        self._rows: Final = rows
        self.items: Final[list[Items]] = unpack_messages(rows, FORMAT)
        if min(map(len, self.items), default=_ITEMS_MIN) < _ITEMS_MIN:
            raise CodecError("expected replica ids, a key, a type, a context and a store")
        self.texts: Final[list[str]] = list(map(itemgetter(KEY_AT), self.items))
        self.types: Final[list[str]] = list(map(itemgetter(TYPE_AT), self.items))
        if not {*map(type, self.texts), *map(type, self.types)} <= {str}:
            raise CodecError("expected text as the key and the type of a row")
        self.keys: Final = list(map(str.encode, self.texts))
        sizes = {*map(len, self.keys), *map(len, map(str.encode, set(self.types)))}
        if 0 in sizes or max(sizes, default=0) > NAME_BYTES_MAX:
            raise CodecError(f"expected a key and a type of 1 to {NAME_BYTES_MAX} bytes")
        self.alike: Final[list[Alike]] = []
        groups, others = sort_by_shape(self.items, table, alike_min)
        for group in groups:
            if group.are_valid():
                self.alike.append(group)
            else:
                others += group.positions
        self.decoded: Final = {at: self.decode(at) for at in others}

    def decode(self, position: int) -> UnpackedEntry:
        """Decodes a row."""
        size_bytes = len(self._rows[position])
        return read_items(Reader(self.items[position], self._table, size_bytes_max=size_bytes, adds_ids=False))

    def row(self, position: int) -> UnpackedEntry:
        """Returns a row, and decodes it if that has not been done."""
        return self.decoded.get(position) or self.decode(position)

    def named(self) -> NamedEntries:
        """Returns the rows by name."""
        named = NamedEntries()
        for members in grouped(self.types):
            pairs = zip(picked(self.keys, members), picked(self._rows, members), strict=True)
            named.by_type[self.types[members[0]]] = dict(pairs)
        if SEPARATOR in "".join(self.texts):
            names = zip(self.texts, self.types, strict=True)
            named.companions.extend([EntryName(*name) for name in names if SEPARATOR in name[0]])
        return named

    def outside(self, context: CausalContext) -> set[int]:
        """Returns the positions of the rows that are empty, or that have a dot which a context lacks."""
        doubtful = [at for group in self.alike if not self._is_inside(group, context) for at in group.positions]
        return {
            at
            for at in (*self.decoded, *doubtful)
            if not (row := self.row(at)).context.issubset(context) or row.data_type.is_bottom(row.store)
        }

    def _is_inside(self, group: Alike, context: CausalContext) -> bool:
        _, data_type, _, store = group.shape.row
        return not data_type.is_bottom(store) and group.are_within(context)
