"""Offloaded joins: large deltas are joined with copies of their entries in a worker thread.

This is the second step in handling a large message, after decoding it. If the entries are unchanged when the message is
applied, the results replace their CRDT states. Otherwise the deltas are joined again.
"""

from collections.abc import Iterable
from typing import Any, Final, NamedTuple, Self

from crdtmesh.crdts.core.base import Delta
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication import messages as wire
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.entries.events import EntryName, KeyDelta, are_applied, combined_context
from crdtmesh.replication.state.entries.large_pieces import DOCUMENT_TYPE
from crdtmesh.replication.state.shards.shard import Ready, Shard
from crdtmesh.replication.state.shards.systems import System


class _Part(NamedTuple):
    """A delta, and a copy of the CRDT state to join it with. `version` is None if the entry was empty."""

    delta: KeyDelta
    store: Any
    version: int | None


class OffloadedJoin:
    """Joins deltas with copies of their entries, for use in a worker thread. There is one delta per entry.

    Attributes:
        ready: the joined stores by entry name; empty until `work` has run.
    """

    __slots__ = ("_known", "_parts", "_shard", "ready")

    def __init__(self, shard: Shard, deltas: Iterable[KeyDelta]) -> None:
        self._shard: Final = shard
        self._known: Final = shard.known.copy()
        self._parts: Final = [_capture(shard.entries.find(delta.name), delta) for delta in deltas]
        self.ready: dict[EntryName, Ready] = {}

    @classmethod
    def of(cls, message: wire.Push | wire.Repair, system: System) -> Self | None:
        """Prepares a message's deltas for a join in a thread. Returns None if they must be joined on the event loop.

        A message stays on the loop if it is already applied, covers several shards, or changes an entry more than once.
        It also stays there if an entry's row is corrupt, or if it changes a Yjs document, because the Yjs library is
        bound to one thread.
        """
        if isinstance(message, wire.Push):
            if len(message.sections) != 1:
                return None
            [(number, events)] = message.sections
            shard = system.shard(number)
            deltas = [part for event in events if not shard.has_applied(event) for part in event.parts]
        else:
            shard = system.shard(message.shard)
            if are_applied(message.entries, shard.applied):
                return None
            context = combined_context(message.base, message.entries)
            deltas = [KeyDelta(each.name, each.data_type, Delta(each.store, context)) for each in message.entries]
        names = {delta.name for delta in deltas}
        if not deltas or len(names) < len(deltas) or any(name.type_name == DOCUMENT_TYPE for name in names):
            return None
        try:
            return cls(shard, deltas)
        except CorruptRecord:
            return None  # the error is raised when the message is applied

    def work(self) -> None:
        """Joins the deltas with the copies. Changes no shared state."""
        known = self._known
        self.ready = {delta.name: delta.data_type.absorb(store, known, delta.delta) for delta, store, _ in self._parts}

    @property
    def is_current(self) -> bool:
        """Whether the join has been computed and its inputs have not changed since."""
        added = self._shard.known.difference(self._known)
        return bool(self.ready) and all(
            _is_same(self._shard.entries.find(delta.name), version) and added.isdisjoint(delta.delta.context)
            for delta, _, version in self._parts
        )


def _capture(entry: Entry | None, delta: KeyDelta) -> _Part:
    if entry is None or entry.is_bottom:
        return _Part(delta, delta.data_type.bottom(), None)
    return _Part(delta, delta.data_type.copy(entry.store), entry.version)


def _is_same(entry: Entry | None, version: int | None) -> bool:
    if version is None:
        return entry is None or entry.is_bottom
    return entry is not None and entry.version == version
