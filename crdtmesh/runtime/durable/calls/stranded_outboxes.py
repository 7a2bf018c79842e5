"""Relays the outbox calls that a failed node has left embedded in an actor's state.

    n0 writes "paid", with the call "ship" in the same value. A majority stores it. n0 crashes before it relays "ship".

The actor's next turn would relay the call, but there may never be one. Every node therefore watches the states that
embed calls. If a call stays embedded, a node asks a majority to confirm the state, which needs no host and relays the
calls of the confirmed value (`outbox_relay`). Cron buckets are repaired by `cron_schedules`.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.replication.agreement.registers import CALLS_TAG, may_embed_calls
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.replication.state.entries.packed_entry import PackedEntry
from crdtmesh.replication.state.entries.packing import has_one_dot
from crdtmesh.runtime.address import address_of
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.state.opaque_state import lineage_in

CHECK_NS: Final = 2_000_000_000
"""The interval between checks of a state that embeds calls. A healthy writer relays them within two round trips."""

# After this many checks that found the same call, every node repairs the state, and not only the voter that hashing
# picks. If all began at once, their ballots would preempt each other.
_FALLBACK_CHECKS: Final = 5

# The states that are checked at a time, which takes a few milliseconds, and the pause between searches.
_SLICE: Final = 500
_SEARCH_PAUSE_NS: Final = 10_000_000

_TAG: Final = CALLS_TAG.encode()


class _Sighting(NamedTuple):
    """The oldest call that a state embeds, and how many checks in a row have found it there."""

    call: str
    checks: int


class StrandedOutboxes:
    """Finds the states whose outbox calls nobody relays, among the stored states and those that change."""

    def __init__(self, kernel: Kernel, routes: PeerCalls) -> None:
        self._kernel = kernel
        self._routes = routes
        self._checks: KeyedHeap[EntryKey] = KeyedHeap()
        self._sightings: dict[EntryKey, _Sighting] = {}
        self._unsearched: Iterator[list[EntryKey]] | None = None
        if kernel.replica.systems():
            self._unsearched = kernel.replica.containing(OPAQUE_TYPE, _TAG)
            kernel.timers.arm_by(TimedTask.RELAY, kernel.now_ns + CHECK_NS)

    def changed(self, key: EntryKey) -> None:
        """Starts or stops watching an opaque state, depending on whether it embeds calls."""
        self._watch(key, self._kernel.replica.written(key))

    def wanted_rows(self, batch: PackedBatch) -> list[bytes]:
        """Returns the transferred rows for `changed`: the states that may embed calls."""
        return [key for key, row in batch.rows.items() if row.find(_TAG) >= 0] if batch.type_name == OPAQUE_TYPE else []

    def _watch(self, key: EntryKey, entry: EntryView | None) -> None:
        if entry is not None and _may_embed_calls(entry):
            if self._checks.rank_of(key) is None:
                self._checks.put(key, self._kernel.now_ns + CHECK_NS)
                self._kernel.timers.arm_by(TimedTask.RELAY, self._kernel.now_ns + CHECK_NS)
        elif self._checks:
            self._checks.remove(key)
            self._sightings.pop(key, None)

    def tick(self, *, now_ns: int) -> None:
        """Searches some of the states that were stored at the start, and checks the watched states that are due."""
        if self._unsearched is not None:
            keys = next(self._unsearched, None)
            if keys is None:
                self._unsearched = None
            for key in keys or ():
                if key.system != MESH_SYSTEM and SEPARATOR not in key.key:
                    self._watch(key, self._kernel.replica.peek(key))
        for key in self._checks.pop_due(now_ns, _SLICE):
            self._check(key)

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        return self._checks.next_due() if self._unsearched is None else self._kernel.now_ns + _SEARCH_PAUSE_NS

    def _check(self, key: EntryKey) -> None:
        kernel = self._kernel
        before = self._sightings.pop(key, None)
        entry = kernel.replica.written(key)
        calls = () if entry is None else lineage_in(entry.store).calls
        if not calls or kernel.replica.is_read_only:
            return
        self._checks.put(key, kernel.now_ns + CHECK_NS)
        if not kernel.lease.is_current:
            return
        checks = before.checks + 1 if before is not None and before.call == calls[0].name else 1
        self._sightings[key] = _Sighting(calls[0].name, checks)
        voters = sorted(kernel.lease.voters.intersection([kernel.placement.node, *self._routes.reachable]))
        is_picked = kernel.placement.winner(address_of(key.system, key.key), voters) == kernel.placement.node
        if checks >= _FALLBACK_CHECKS or (checks > 1 and is_picked):
            kernel.upward.confirm(key, kernel.now_ns)


def is_settled_row(entry: EntryView | None) -> bool:
    """Whether a state is still packed, and has neither concurrent writes nor embedded calls. Decodes nothing."""
    return isinstance(entry, PackedEntry) and has_one_dot(entry.row) and not _may_embed_calls(entry)


def _may_embed_calls(entry: EntryView) -> bool:
    """Searches a state's bytes for the tag of embedded calls, which is much faster than decoding them."""
    if isinstance(entry, PackedEntry):
        return entry.row.find(_TAG) >= 0
    return may_embed_calls(entry.store)
