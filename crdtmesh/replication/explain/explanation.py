"""Builds the report for `crdtmesh state explain`: an entry's value, writers and causal contexts on this replica."""

import hashlib
import itertools
from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.agreement.registers import value_of
from crdtmesh.replication.explain.writes import writes_of
from crdtmesh.replication.outputs import EntryKey, Explanation, Intervals, Writer
from crdtmesh.replication.state.entries.entry_sizes import length_of
from crdtmesh.replication.state.entries.events import AnyType
from crdtmesh.replication.state.entries.keyspace import shard_number
from crdtmesh.replication.state.entries.unknown_types import canonical
from crdtmesh.replication.state.shards.systems import Systems

# Limit on the dot ranges reported per replica id and set of dots (live, applied, known). Enough to show the gaps.
INTERVALS_MAX: Final = 100

# Limit on the replica ids reported. Those that wrote the entry have priority.
WRITERS_MAX: Final = 1_000

# Limit on the dot ranges of the shard's index that are searched for an entry's last events. A full search takes about
# 10 ms.
RUNS_MAX: Final = 100_000

FINGERPRINT_BYTES: Final = 16


class EntryCapture:
    """A copy of one entry, from which `work` computes the report for `crdtmesh state explain`, possibly in a thread.

    Attributes:
        length: approximate encoded size of the entry in bytes.
        found: the report. It has no value and no writers until `work` has run.
    """

    __slots__ = ("_applied", "_known", "_last", "_low", "_store", "_type", "found", "length")

    def __init__(self, systems: Systems, key: EntryKey) -> None:
        own, number = systems.clock.replica_id, shard_number(key.key, systems.shards)
        self.found = Explanation(key, number, False, 0, None, 0, b"", (), own)
        self.length = 0
        self._type: AnyType | None = None
        self._store: Any = None
        shard = systems.find_for(key)
        if shard is None:
            self._known = self._applied = self._low = CausalContext(ReplicaTable())
            self._last: Mapping[int, int] = {}
            return
        self._known, self._applied, self._low = shard.known.copy(), shard.applied.copy(), shard.low.copy()
        entry = shard.entries.find(key[1:])
        self._last = {} if entry is None else shard.index.last_of(entry.number, runs_max=RUNS_MAX)
        if entry is not None:
            self._type, self._store = entry.data_type, entry.data_type.copy(entry.store)
            self.length = length_of(entry)
            self.found = self.found._replace(version=entry.version)

    def work(self) -> None:
        """Adds the entry's value, writers and hash to the report in `found`. Changes no shared state."""
        data_type, store, table = self._type, self._store, self._known.table
        live = CausalContext(table, () if data_type is None else data_type.dots(store))
        self.found = self.found._replace(writers=self._writers(live))
        if data_type is None or data_type.is_bottom(store):
            return
        data = canonical(data_type, store, table)
        fingerprint = hashlib.blake2b(data, digest_size=FINGERPRINT_BYTES).digest()
        self.found = self.found._replace(
            found=True,
            value=value_of(data_type, store),
            size_bytes=len(data),
            fingerprint=fingerprint,
            writes=writes_of(data_type, store),
        )

    def _writers(self, live: CausalContext) -> tuple[Writer, ...]:
        table, last = self._known.table, self._last
        wrote = {replica: max(last.get(replica, 0), live.greatest(replica)) for replica in {*live.replicas(), *last}}
        order = sorted(wrote, key=lambda replica: (-wrote[replica], table.id_of(replica)))
        order += [replica for replica in self._known.replicas() if replica not in wrote]
        return tuple(
            Writer(
                table.id_of(replica),
                _intervals(live, replica),
                sum(end - start + 1 for start, end in live.intervals_of(replica)),
                max(last.get(replica, 0), live.greatest(replica)),
                _intervals(self._applied, replica),
                _intervals(self._known, replica),
                self._low.contiguous(replica),
            )
            for replica in order[:WRITERS_MAX]
        )


def _intervals(context: CausalContext, replica: int) -> Intervals:
    return tuple(itertools.islice(context.intervals_of(replica), INTERVALS_MAX))
