"""Systems (namespaces of keys) and their shards. `keyspace` assigns the keys to the shards."""

import hashlib
from collections.abc import Callable, Collection, Iterator
from heapq import merge
from typing import Final, NamedTuple

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.crdts.core.base import Predecessors
from crdtmesh.crdts.core.bases import count_dots
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.dots import REPLICA_CAPACITY_MAX, REPLICA_ID_BYTES, ReplicaTable
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.options import (
    DIGEST_BYTES,
    SYSTEMS_KNOWN_MAX,
    SYSTEMS_MAX,
    ReplicationOptions,
)
from crdtmesh.replication.outputs import EntryKey, Event
from crdtmesh.replication.state.entries.decoded_entries import DecodedEntries
from crdtmesh.replication.state.entries.entry import Entry, EntryView
from crdtmesh.replication.state.entries.keyspace import checked_system, shard_number
from crdtmesh.replication.state.entries.offloaded_packing import OffloadedPackings
from crdtmesh.replication.state.entries.packing import canonical_in
from crdtmesh.replication.state.entries.unknown_types import canonical
from crdtmesh.replication.state.shards.base_tree import BaseTree
from crdtmesh.replication.state.shards.recent_changes import RecentChanges
from crdtmesh.replication.state.shards.shard import Shard

_MARK: Final = SEPARATOR.encode()

# Fields hashed in one step of `digesting`, which takes about 5 ms. Each entry has three fields.
_FIELDS_PER_STEP: Final = 1_536

# Up to this many runs, applied events are counted for each run. A report of lags has no space for more.
_LISTED_RUNS_MAX: Final = 64


class SystemSummary(NamedTuple):
    """Sizes of one system, over all its shards, for status and metrics."""

    system: str
    entries: int
    events: int
    replica_ids: int
    index_runs: int


class System:
    """One namespace, with its lazily created shards and the replica ids of all their dots.

    Attributes:
        table: the replica ids. The shards share it, so that one message can cover several shards.
        bases: the dots of ended runs, which the contexts of the shards share.
    """

    __slots__ = (
        "_clock",
        "_decoded",
        "_keeps_deleted",
        "_offloaded_rows",
        "_recent",
        "_shards",
        "bases",
        "name",
        "predecessors",
        "table",
    )

    def __init__(
        self,
        name: str,
        shards: int,
        clock: HybridClock,
        recent: RecentChanges,
        offloaded_rows: OffloadedPackings,
        *,
        decoded: DecodedEntries,
        keeps_deleted: bool,
    ) -> None:
        self.name: Final = checked_system(name)
        self.table: Final = ReplicaTable(REPLICA_CAPACITY_MAX)
        self.table.names_bases = True
        self.predecessors: Predecessors | None = None
        self.bases: Final = BaseTree(self.table, shards)
        self._clock = clock
        self._recent = recent
        self._decoded = decoded
        self._offloaded_rows = offloaded_rows
        self._keeps_deleted = keeps_deleted
        self._shards: list[Shard | None] = [None] * shards

    def __iter__(self) -> Iterator[Shard]:
        """Yields the shards that have been created, ordered by number."""
        return (shard for shard in self._shards if shard is not None)

    def find(self, number: int) -> Shard | None:
        """Returns a shard, or None if it has not been created."""
        return self._shards[number]

    def shard(self, number: int) -> Shard:
        """Returns a shard, and creates it if necessary."""
        shard = self._shards[number]
        if shard is None:
            shard = Shard(
                self.name,
                self._clock,
                number=number,
                table=self.table,
                recent=self._recent,
                offloaded_rows=self._offloaded_rows,
                decoded=self._decoded,
            )
            shard.mutation.keeps_deleted = self._keeps_deleted
            shard.predecessors = self.predecessors
            self._shards[number] = shard
        return shard

    def shard_of(self, key: str) -> Shard:
        """Returns the shard of a key, and creates it if necessary."""
        return self.shard(shard_number(key, len(self._shards)))

    def configure(self, runs: Predecessors) -> None:
        """Sets the runs whose totals the counters fold."""
        replicas = frozenset([replica for run in runs.ids if (replica := self.table.find(run)) is not None])
        self.predecessors = runs._replace(replicas=replicas) if self.name != MESH_SYSTEM else None
        for shard in self:
            shard.predecessors = self.predecessors

    def rebase(self) -> None:
        """Expresses the contexts of all shards against the newest bases."""
        for shard in self:
            base = self.bases.base(shard.number)
            if base is None:
                return
            before = shard.applied.base
            for context in (shard.applied, shard.known, shard.low):
                context.rebase(base)
            if shard.applied.base is not before:
                shard.revision += 1

    def renew(self, clock: HybridClock) -> None:
        """Switches all shards to a new clock and its replica id."""
        self._clock = clock
        for shard in self:
            shard.mutation.renew(clock)


class Systems:
    """All systems (namespaces of keys) of a replica.

    Args:
        options: the replica's options.
        events: the replica's output queue, through which large entries are passed to a thread for encoding.

    Attributes:
        shards: the number of shards per system.
        clock: the replica's hybrid clock; `renew` replaces it.
        foldable: the ended runs that `permit_folding` has named.
        document_bytes_max: the size limit of a Yjs document.
        recent: the in-memory change history of all entries.
        decoded: the budget for decoded entries.
        offloaded_rows: encodes the rows of large entries in a thread.
    """

    def __init__(self, options: ReplicationOptions, clock: HybridClock, events: list[Event]) -> None:
        self.shards: Final = options.shards
        self.document_bytes_max: Final = options.document_bytes_max
        self._keeps_deleted = options.keeps_deleted
        self.clock = clock
        self.foldable = Predecessors(frozenset(), frozenset(), frozenset(), lambda: None)
        self.recent: Final = RecentChanges()
        self.decoded: Final = DecodedEntries(options.decoded_entries_max)
        self.offloaded_rows: Final = OffloadedPackings(options, events)
        self._systems: dict[str, System] = {}

    def __iter__(self) -> Iterator[Shard]:
        """Yields all shards, ordered by system and number."""
        for name in sorted(self._systems):
            yield from self._systems[name]

    def __contains__(self, system: str) -> bool:
        return system in self._systems

    def __len__(self) -> int:
        return len(self._systems)

    @property
    def names(self) -> list[str]:
        """The sorted names of the systems."""
        return sorted(self._systems)

    def all(self) -> list[System]:
        """Returns the systems, ordered by name."""
        return [self._systems[name] for name in self.names]

    def permit_folding(self, runs: frozenset[bytes], recent: frozenset[bytes], on_fold: Callable[[], None]) -> None:
        """Names the ended runs whose totals local updates of counters fold; see `Predecessors`."""
        if runs != self.foldable.ids or recent != self.foldable.recent:
            self.foldable = Predecessors(runs, frozenset(), recent, on_fold)
            for system in self._systems.values():
                system.configure(self.foldable)

    def summary(self) -> list[SystemSummary]:
        """Returns size statistics for each system."""
        found: list[SystemSummary] = []
        for name in self.names:
            shards = list(self._systems[name])
            found.append(
                SystemSummary(
                    name,
                    sum(len(shard.entries) for shard in shards),
                    sum(len(shard.applied) for shard in shards),
                    max((len(shard.table) for shard in shards), default=0),
                    sum(len(shard.index) for shard in shards),
                )
            )
        return found

    def applied_by_run(self, wanted: Collection[bytes] = ()) -> dict[bytes, int]:
        """Returns the number of applied dots per replica id, over all systems.

        If a system has had many runs, only the `wanted` runs are listed. The rest is summed up under an empty id.
        """
        if any(len(system.table) > _LISTED_RUNS_MAX for system in self._systems.values()):
            listed = {run: self._applied_of(run) for run in wanted}
            listed[b""] = sum([len(shard.applied) for shard in self]) - sum(listed.values())
            return listed
        found: dict[bytes, int] = {}
        for name in self._systems:
            for shard in self._systems[name]:
                for replica in shard.applied.replicas():
                    run = shard.table.id_of(replica)
                    events = sum(last - first + 1 for first, last in shard.applied.intervals_of(replica))
                    found[run] = found.get(run, 0) + events
        return found

    def _applied_of(self, run: bytes) -> int:
        count = 0
        for shard in self:
            replica = shard.table.find(run)
            if replica is not None:
                count += count_dots(shard.applied.bounds_of(replica))
        return count

    def get(self, system: str) -> System | None:
        """Returns a system, or None if it is unknown."""
        return self._systems.get(system)

    def find(self, system: str, number: int) -> Shard | None:
        """Returns a shard, or None if it has not been created."""
        found = self._systems.get(system)
        return None if found is None else found.find(number)

    def find_for(self, key: EntryKey) -> Shard | None:
        """Returns the shard of a key, or None if it has not been created."""
        found = self._systems.get(key.system)
        return None if found is None else found.find(shard_number(key.key, self.shards))

    def entry(self, key: EntryKey) -> Entry | None:
        """Returns the entry of a key, even if it is empty or expired; None if it does not exist."""
        shard = self.find_for(key)
        return None if shard is None else shard.entries.find(key[1:])

    def read(self, key: EntryKey) -> Entry | None:
        """Returns an entry, or None if it is missing, empty or expired."""
        entry = self.entry(key)
        return None if entry is None or entry.is_hidden or entry.is_bottom else entry

    def peek(self, key: EntryKey) -> EntryView | None:
        """Like `read`, but does not keep the decoded entry in memory."""
        shard = self.find_for(key)
        entry = None if shard is None else shard.entries.peek_view(key)
        return None if entry is None or entry.is_hidden else entry

    def entries(
        self, system: str, prefix: str, after: tuple[str, str], templates: Collection[str] = ()
    ) -> Iterator[Entry]:
        """Yields the entries with a key prefix, except empty, expired and internal entries; see `Replica.entries`."""
        shards = self._systems.get(system) or ()
        if templates:
            by_shard = [shard.instance_records.sorted(templates, prefix, after) for shard in shards]
        else:
            by_shard = [shard.entries.sorted(prefix, after, has_companions=False) for shard in shards]
        for entry in merge(*by_shard, key=lambda entry: entry.name):
            if not entry.is_hidden:
                yield entry

    def keys(self, system: str, prefix: str, type_name: str) -> Iterator[EntryKey]:
        """Yields the keys with a prefix in order, except those of empty and internal entries. Decodes no entries."""
        found = merge(*(shard.entries.live_names(prefix, type_name) for shard in self._systems.get(system) or ()))
        for name in found:
            yield EntryKey(system, *name)

    def keys_up_to(self, most: int, system: str, prefix: str, type_name: str) -> list[EntryKey] | None:
        """Returns the sorted keys with a prefix, including those of empty entries but not of internal entries.

        None if there are more than `most`.
        """
        found: list[tuple[bytes, str]] = []
        for shard in self._systems.get(system) or ():
            for each in (type_name,) if type_name else shard.entries.types:
                keys = shard.entries.keys_below(prefix, each)
                found += [(key, each) for key in keys if _MARK not in key]
                if len(found) > most:
                    return None
        found.sort()
        return [EntryKey(system, key.decode(), each) for key, each in found]

    def types_of(self, system: str, key: str) -> list[str]:
        """Returns the type names of all entries under a key, including empty entries."""
        shard = self.find_for(EntryKey(system, key, ""))
        return [] if shard is None else shard.entries.types_of(key)

    def digesting(self, system: str) -> Iterator[bytes]:
        """Hashes a system's non-empty entries in steps: yields empty bytes after each step, and finally the hash."""
        hashed = hashlib.blake2b(digest_size=DIGEST_BYTES)
        count = 0
        for shard in self._systems.get(system) or ():
            for field in _canonical_fields(shard):
                hashed.update(len(field).to_bytes(8, "big"))
                hashed.update(field)
                count += 1
                if count % _FIELDS_PER_STEP == 0:
                    yield b""
        yield hashed.digest()

    def draft(self, system: str) -> System:
        """Returns the system with this name, or a new system that is not registered until `keep` is called.

        Raises:
            LimitExceeded: the name is empty or too long.
        """
        found = self._systems.get(system)
        if found is not None:
            return found
        return System(
            system,
            self.shards,
            self.clock,
            self.recent,
            self.offloaded_rows,
            decoded=self.decoded,
            keeps_deleted=self._keeps_deleted,
        )

    def keep(self, system: System) -> None:
        """Registers a system that `draft` created. Call it only after the message that names it has been validated.

        Raises:
            LimitExceeded: see `require_slot`.
        """
        if system.name not in self._systems:
            self.require_slot(system.name)
            system.configure(self.foldable)
            self._systems[system.name] = system

    def require_slot(self, system: str) -> None:
        """Checks that `keep` would accept a system of this name, and changes nothing.

        Raises:
            LimitExceeded: the system is new, and the limit on systems with entries or on known names is reached.
        """
        if system not in self._systems:
            self.require_room(system)
            if len(self._systems) >= SYSTEMS_KNOWN_MAX:
                raise LimitExceeded(
                    f"at most {SYSTEMS_KNOWN_MAX} system names expected, and this system would exceed the limit"
                )

    def require_room(self, system: str) -> None:
        """Checks that a system may get its first entry. O(1) while fewer than SYSTEMS_MAX systems are known.

        Raises:
            LimitExceeded: SYSTEMS_MAX other systems already have entries.
        """
        if len(self._systems) < SYSTEMS_MAX or self._is_used(system):
            return
        if sum(map(self._is_used, self._systems)) >= SYSTEMS_MAX:
            raise LimitExceeded(
                f"at most {SYSTEMS_MAX} systems with entries expected; delete all entries of a system first"
            )

    def names_for_digest(self, turn: int) -> list[str]:
        """Returns the systems to list in an anti-entropy digest. If there are too many, those with entries come first.

        Args:
            turn: the number of digests sent so far, used to rotate through the empty systems.
        """
        names = self.names
        if len(names) <= SYSTEMS_MAX:
            return names
        used = [name for name in names if self._is_used(name)][:SYSTEMS_MAX]
        others = [name for name in names if name not in set(used)]
        start = turn * (SYSTEMS_MAX - len(used)) % len(others)
        return sorted([*used, *(others[start:] + others[:start])[: SYSTEMS_MAX - len(used)]])

    def _is_used(self, system: str) -> bool:
        """Returns True if a system has a non-empty entry other than internal entries such as expiry times."""
        return any(
            SEPARATOR not in name.key and not shard.entries.is_bottom(number)
            for shard in self._systems.get(system) or ()
            for name, number in shard.entries.names()
        )

    def make(self, system: str) -> System:
        """Returns a system, and creates and registers it if necessary.

        Raises:
            LimitExceeded: the name is empty or too long, or there are too many systems.
        """
        made = self.draft(system)
        self.keep(made)
        return made

    def restore(self, system: str) -> System:
        """Returns a system that is loaded from disk, and creates it regardless of the limit on the number of systems.

        Raises:
            LimitExceeded: the name is empty or too long.
        """
        found = self._systems[system] = self.draft(system)
        return found

    def drop_unused(self, system: str) -> None:
        """Drops a system if it has no entries and no events, as after an update without effect.

        Only the update that created the system may call this. Later, checkpoints and open quorum requests may refer to
        its shards and its table of replica ids, and a recreated system would not match them.
        """
        if not any(len(shard.entries) or shard.known for shard in self._systems.get(system) or ()):
            self._systems.pop(system, None)

    def renew(self, clock: HybridClock) -> None:
        """Switches all systems to a new clock and its replica id."""
        self.clock = clock
        for system in self._systems.values():
            system.renew(clock)


def _canonical_fields(shard: Shard) -> Iterator[bytes]:
    """Yields the key, type name and canonical store of each non-empty entry. Equal states yield equal bytes."""
    for name, number in shard.entries.sorted_names():
        row = shard.entries.packed(number)
        content = None if row is None else canonical_in(row)[1]
        if content is None:
            entry = shard.entries.peek(number)
            if entry is None or entry.is_bottom:
                continue
            content = canonical(entry.data_type, entry.store, shard.table)
        yield name[0].encode()
        yield name[1].encode()
        yield content


def require_replica_id(replica_id: bytes) -> None:
    """Checks the length of a replica id.

    Raises:
        ValueError: the id has the wrong length.
    """
    if len(replica_id) != REPLICA_ID_BYTES:
        raise ValueError(f"replica_id has {len(replica_id)} bytes; {REPLICA_ID_BYTES} random ones expected")
