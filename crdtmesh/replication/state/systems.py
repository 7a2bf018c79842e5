"""Systems and their shards, and the hash that assigns a key to a shard.

The keys of a system are spread over a fixed number of shards, each with a numbering of its own. The number of shards is
a constant of the cluster: every message and every row of the disk carries it, and another one is refused. A keyed hash
of the key alone picks the shard, never the type, so two types under one key share a shard.

A part of the key in braces decides alone, as in Redis Cluster: `cart/{alice}` and `orders/{alice}` share a shard, so
one event may change both.
"""

import hashlib
from collections.abc import Iterator, Sequence
from functools import lru_cache
from heapq import merge
from typing import Final, NamedTuple

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.dots import REPLICA_ID_BYTES, ReplicaTable
from crdtmesh.replication.errors import BatchInvalid, LimitExceeded, shown
from crdtmesh.replication.options import (
    DIGEST_BYTES,
    KEY_BYTES_MAX,
    KEYS_PER_UPDATE_MAX,
    SYSTEM_BYTES_MAX,
    SYSTEMS_KNOWN_MAX,
    SYSTEMS_MAX,
    ReplicationOptions,
)
from crdtmesh.replication.outputs import EntryKey, Event
from crdtmesh.replication.state.entry import Entry, EntryView
from crdtmesh.replication.state.offloaded_rows import OffloadedRows
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.state.recent_changes import RecentChanges
from crdtmesh.replication.state.rows import canonical_in
from crdtmesh.replication.state.shard import Shard
from crdtmesh.replication.state.unknown_types import canonical

_MARK: Final = SEPARATOR.encode()

_PERSON: Final = b"crdtmesh shard"

# Three for each entry: some 5 ms.
_FIELDS_PER_STEP: Final = 1_536

# Keys whose shard is remembered, about 2 MB: hashing one takes ten times as long as finding it here.
_REMEMBERED: Final = 16_384


class SystemSummary(NamedTuple):
    """Sizes of one system, over all its shards, for status and metrics."""

    system: str
    entries: int
    events: int
    replica_ids: int
    index_runs: int


def co_located(key: str) -> str:
    """The part of a key that decides about its shard: the text between its first braces, if that is not empty.

    Cells beside an entry (`operation_ids`, `expiry`) lie in its shard.
    """
    key = key.partition("\0")[0]
    start = key.find("{")
    if start < 0:
        return key
    stop = key.find("}", start)
    return key[start + 1 : stop] if stop > start + 1 else key


@lru_cache(maxsize=_REMEMBERED)
def shard_number(key: str, shards: int) -> int:
    """The shard of a key, the same on every node and in every run."""
    digest = hashlib.blake2b(co_located(key).encode(), digest_size=8, person=_PERSON).digest()
    return int.from_bytes(digest, "big") % shards


def require_batch(keys: Sequence[EntryKey], *, shards: int) -> None:
    """Refuses entries that can't be changed by one update.

    Raises:
        BatchInvalid: says how to name keys that belong together.
        LimitExceeded: there are too many.
    """
    if not 1 <= len(keys) <= KEYS_PER_UPDATE_MAX:
        raise LimitExceeded(f"1 to {KEYS_PER_UPDATE_MAX} entries in one update expected, {len(keys)} found; split it")
    if len(set(keys)) < len(keys):
        raise BatchInvalid("each entry once expected in one update, one is named twice; put its operations together")
    first = keys[0]
    for key in keys[1:]:
        if key.system != first.system:
            raise BatchInvalid(f"entries of one system expected, {first.system!r:.64} and {key.system!r:.64} found")
        if shard_number(key.key, shards) != shard_number(first.key, shards):
            raise BatchInvalid(
                f"keys of one shard expected, {key_text(first.key)} and {key_text(key.key)} lie in two; give them a "
                "common part in braces, which alone decides, such as {order-7}/lines and {order-7}/total"
            )


class System:
    """One namespace: its shards, made when they are first needed, and the replica ids of all their dots.

    Attributes:
        table: shared by the shards, so that one message can speak of several.
    """

    __slots__ = ("_clock", "_keeps_deleted", "_long_rows", "_recent", "_shards", "name", "table")

    def __init__(
        self,
        name: str,
        shards: int,
        clock: HybridClock,
        recent: RecentChanges,
        long_rows: OffloadedRows,
        *,
        keeps_deleted: bool,
    ) -> None:
        self.name: Final = checked_system(name)
        self.table: Final = ReplicaTable()
        self._clock = clock
        self._recent = recent
        self._long_rows = long_rows
        self._keeps_deleted = keeps_deleted
        self._shards: list[Shard | None] = [None] * shards

    def __iter__(self) -> Iterator[Shard]:
        """The shards that hold something, or once did, by number."""
        return (shard for shard in self._shards if shard is not None)

    def find(self, number: int) -> Shard | None:
        """A shard, unless nothing was ever in it."""
        return self._shards[number]

    def shard(self, number: int) -> Shard:
        """A shard, made if it is new."""
        shard = self._shards[number]
        if shard is None:
            shard = Shard(
                self.name,
                self._clock,
                number=number,
                table=self.table,
                recent=self._recent,
                long_rows=self._long_rows,
            )
            shard.mutation.keeps_deleted = self._keeps_deleted
            self._shards[number] = shard
        return shard

    def shard_of(self, key: str) -> Shard:
        """The shard of a key, made if it is new."""
        return self.shard(shard_number(key, len(self._shards)))

    def renew(self, clock: HybridClock) -> None:
        """Continues under the replica id of another clock."""
        self._clock = clock
        for shard in self:
            shard.mutation.renew(clock)


class Systems:
    """All systems of a replica.

    Args:
        options: of the replica.
        events: the list in which the driver finds long rows to write in a thread.

    Attributes:
        shards: how many each system has.
        clock: of the replica; another one after `renew`.
        document_bytes_max: of each Yjs document.
        recent: the last changes of all entries.
        long_rows: has rows of long entries written in a thread.
    """

    def __init__(self, options: ReplicationOptions, clock: HybridClock, events: list[Event]) -> None:
        self.shards: Final = options.shards
        self.document_bytes_max: Final = options.document_bytes_max
        self._keeps_deleted = options.keeps_deleted
        self.clock = clock
        self.recent: Final = RecentChanges()
        self.long_rows: Final = OffloadedRows(options, events)
        self._systems: dict[str, System] = {}

    def __iter__(self) -> Iterator[Shard]:
        """All shards, by system and number."""
        for name in sorted(self._systems):
            yield from self._systems[name]

    def __contains__(self, system: str) -> bool:
        return system in self._systems

    def __len__(self) -> int:
        return len(self._systems)

    @property
    def names(self) -> list[str]:
        """The systems that are held, sorted."""
        return sorted(self._systems)

    def summary(self) -> list[SystemSummary]:
        """Sizes of each system."""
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

    def applied_by_run(self) -> dict[bytes, int]:
        """How many events of each replica id are applied, of all systems. Complexity: O(shards x replica ids)."""
        found: dict[bytes, int] = {}
        for name in self._systems:
            for shard in self._systems[name]:
                for replica in shard.applied.replicas():
                    run = shard.table.id_of(replica)
                    events = sum(last - first + 1 for first, last in shard.applied.intervals_of(replica))
                    found[run] = found.get(run, 0) + events
        return found

    def get(self, system: str) -> System | None:
        """A system, unless it is unknown."""
        return self._systems.get(system)

    def find(self, system: str, number: int) -> Shard | None:
        """A shard, unless it is empty and was never anything else."""
        found = self._systems.get(system)
        return None if found is None else found.find(number)

    def find_for(self, key: EntryKey) -> Shard | None:
        """The shard of a key, unless it is empty and was never anything else."""
        found = self._systems.get(key.system)
        return None if found is None else found.find(shard_number(key.key, self.shards))

    def entry(self, key: EntryKey) -> Entry | None:
        """The entry of a key, which may be bottom, or hidden."""
        shard = self.find_for(key)
        return None if shard is None else shard.entries.find(key[1:])

    def read(self, key: EntryKey) -> Entry | None:
        """See `Replica.read`."""
        entry = self.entry(key)
        return None if entry is None or entry.is_hidden or entry.is_bottom else entry

    def peek(self, key: EntryKey) -> EntryView | None:
        """See `Replica.peek`."""
        shard = self.find_for(key)
        entry = None if shard is None else shard.entries.look_at(key)
        return None if entry is None or entry.is_hidden else entry

    def entries(self, system: str, prefix: str, after: tuple[str, str]) -> Iterator[Entry]:
        """See `Replica.entries`."""
        shards = self._systems.get(system) or ()
        found = merge(*(shard.entries.sorted(prefix, after) for shard in shards), key=lambda entry: entry.name)
        for entry in found:
            if SEPARATOR not in entry.name.key and not entry.is_hidden:
                yield entry

    def keys(self, system: str, prefix: str, type_name: str) -> Iterator[EntryKey]:
        """See `Replica.keys`."""
        found = merge(*(shard.entries.live_names(prefix, type_name) for shard in self._systems.get(system) or ()))
        for name in found:
            if SEPARATOR not in name.key:
                yield EntryKey(system, *name)

    def keys_up_to(self, most: int, system: str, prefix: str, type_name: str) -> list[EntryKey] | None:
        """See `Replica.keys_up_to`."""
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
        """See `Replica.types_of`."""
        shard = self.find_for(EntryKey(system, key, ""))
        return [] if shard is None else shard.entries.types_of(key)

    def digesting(self, system: str) -> Iterator[bytes]:
        """See `Replica.digesting`."""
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
        """A system: the one that is held, or a new one that is not held until `keep`.

        Raises:
            LimitExceeded: the name is empty or too long.
        """
        found = self._systems.get(system)
        if found is not None:
            return found
        return System(system, self.shards, self.clock, self.recent, self.long_rows, keeps_deleted=self._keeps_deleted)

    def keep(self, system: System) -> None:
        """Adds a draft to the known systems. Call it only after a message has passed all checks that can refuse it.

        Raises:
            LimitExceeded: see `require_slot`.
        """
        if system.name not in self._systems:
            self.require_slot(system.name)
            self._systems[system.name] = system

    def require_slot(self, system: str) -> None:
        """Checks that `keep` would accept a system of this name, and changes nothing.

        Raises:
            LimitExceeded: the system is new, and the limit on systems with entries or on known names is reached.
        """
        if system not in self._systems:
            self.require_room(system)
            if len(self._systems) >= SYSTEMS_KNOWN_MAX:
                raise LimitExceeded(f"at most {SYSTEMS_KNOWN_MAX} names of systems expected; one more was named")

    def require_room(self, system: str) -> None:
        """Refuses the first entry of a system beyond the bound. O(1) up to as many names.

        Raises:
            LimitExceeded: says how to make room.
        """
        if len(self._systems) < SYSTEMS_MAX or self._is_used(system):
            return
        if sum(map(self._is_used, self._systems)) >= SYSTEMS_MAX:
            raise LimitExceeded(
                f"at most {SYSTEMS_MAX} systems with entries expected; one more was named; delete the entries of one"
            )

    def told(self, turn: int) -> list[str]:
        """The systems that a DIGEST names: all, or as many as it may hold, those with entries first.

        Args:
            turn: counts the digests, so that each of the others has its turn.
        """
        names = self.names
        if len(names) <= SYSTEMS_MAX:
            return names
        used = [name for name in names if self._is_used(name)][:SYSTEMS_MAX]
        others = [name for name in names if name not in set(used)]
        start = turn * (SYSTEMS_MAX - len(used)) % len(others)
        return sorted([*used, *(others[start:] + others[:start])[: SYSTEMS_MAX - len(used)]])

    def _is_used(self, system: str) -> bool:
        """Whether a system has entries, not counting the cells of entries that are gone."""
        return any(
            SEPARATOR not in name.key and not shard.entries.is_bottom(number)
            for shard in self._systems.get(system) or ()
            for name, number in shard.entries.names()
        )

    def make(self, system: str) -> System:
        """A system, held from here on.

        Raises:
            LimitExceeded: the name is empty or too long, or there are too many.
        """
        made = self.draft(system)
        self.keep(made)
        return made

    def take_back(self, system: str) -> None:
        """Forgets a system that never had an event: it was named by an update without effect."""
        if not any(len(shard.entries) or shard.known for shard in self._systems.get(system) or ()):
            self._systems.pop(system, None)

    def renew(self, clock: HybridClock) -> None:
        """Continues under another clock, and its replica id."""
        self.clock = clock
        for system in self._systems.values():
            system.renew(clock)


def _canonical_fields(shard: Shard) -> Iterator[bytes]:
    """Key, type and live store of each entry that is not bottom: equal for equal states, on every node."""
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
    """Refuses a replica id of another length.

    Raises:
        ValueError: the id has another length.
    """
    if len(replica_id) != REPLICA_ID_BYTES:
        raise ValueError(f"replica_id has {len(replica_id)} bytes; {REPLICA_ID_BYTES} random ones expected")


def require_name(key: EntryKey) -> None:
    """Refuses a name that no entry can have; a cell beside an entry is named after it.

    Raises:
        LimitExceeded: the system or the key is empty or too long.
    """
    checked_system(key.system)
    if not 0 < len(key.key.partition(SEPARATOR)[0].encode()) <= KEY_BYTES_MAX:
        raise LimitExceeded(f"a key of 1 to {KEY_BYTES_MAX} bytes expected, {shown(key.key)} found")


def checked_system(system: str) -> str:
    """The name of a system.

    Raises:
        LimitExceeded: the name is empty or too long.
    """
    if not 0 < len(system.encode()) <= SYSTEM_BYTES_MAX:
        raise LimitExceeded(f"a system name of 1 to {SYSTEM_BYTES_MAX} bytes expected, {shown(system)} found")
    return system
