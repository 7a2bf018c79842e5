"""Open work: the durable calls, messages and jobs that can still run, including dead letters and sites' calls.

The record that a state has applied such work is kept for as long as the work is open
(`turns.deduplication.deduplication`). The answers come from the stored entries, which every node has, so they survive a
restart or a takeover. In doubt, work counts as open, because a record that stays too long costs only space.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.lease.lease import LeaseState
from crdtmesh.replication.state.entries.durable_calls import call_key_of, is_block, is_dead_letter
from crdtmesh.replication.state.entries.operation_ids import NO_JOBS_MS
from crdtmesh.runtime.durable.delivery.dead_letters import dead_letter_in
from crdtmesh.runtime.durable.jobs.index import JobIndex
from crdtmesh.runtime.durable.jobs.records import job_in
from crdtmesh.runtime.durable.tasks.finished_tasks import FinishedTasks
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.state.ancestry import ancestry_in
from crdtmesh.runtime.topics.message_blocks import MESSAGES_MAX, head_of, message_key
from crdtmesh.runtime.turns.deduplication import site_work
from crdtmesh.runtime.turns.deduplication.task_pins import pin_of

SLICE: Final = 1_000
"""The most tasks that are indexed in one loop iteration. Each takes about 5 µs."""

# A catch-up begins once this many owners are expected, or after this time. Until it has ended, their records stay.
_EXPECTED_PER_ROUND: Final = 128
_ROUND_NS: Final = 1_000_000_000

# Reached only while no catch-up can end. An owner that is not remembered then counts as ended until it arrives.
_EXPECTED_MAX: Final = 65_536


class _Owners:
    """The pins of some tasks. A pin that several copies share stays until the last has gone."""

    def __init__(self) -> None:
        # A task without an ancestry has no copies, so its key is left out to save memory.
        self._copies: dict[bytes, tuple[EntryKey, ...]] = {}

    def __contains__(self, owner: bytes) -> bool:
        return owner in self._copies

    def update(self, key: EntryKey, *, is_stored: bool) -> None:
        ancestry = ancestry_in(key.key)
        owner = pin_of(key) if ancestry is None else ancestry.pin
        copies = [each for each in self._copies.pop(owner, ()) if each != key]
        if is_stored and ancestry is not None:
            copies.append(key)
        if is_stored or copies:
            self._copies[owner] = tuple(copies)


class OpenWork:
    """Says in O(1) which work can still run. Work is named by its *owner*, the hash of its key (`pin_of`).

    The index of calls and messages takes about 100 bytes for each, so it is built only when it is first needed.

    Args:
        stored_calls: returns the keys of all calls and jobs.
    """

    def __init__(self, kernel: Kernel, stored_calls: Callable[[], Iterable[EntryKey]]) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._stored_calls = stored_calls
        self._is_started = False
        self._unread: dict[EntryKey, None] = dict.fromkeys(kernel.replica.dead_letter_keys())
        self.finished = FinishedTasks(kernel, self.can_run)
        self._calls = _Owners()
        self._messages: Counter[bytes] = Counter()
        self._blocks: dict[EntryKey, set[bytes]] = {}
        self._dead = _Owners()
        # The open calls of other meshes, also by their set. A changed set is read when the next answer needs it.
        self._site_calls: set[bytes] = set()
        self._site_sets: dict[EntryKey, set[bytes]] = {}
        self._changed_sets: set[EntryKey] = set()
        self._dead_jobs: KeyedHeap[EntryKey] = KeyedHeap()
        # The owners that have records here, but that this node may not have received yet: those that wait for a
        # catch-up to begin, and those of the catch-up `_round`.
        self._expected: set[bytes] = set()
        self._fetching: set[bytes] = set()
        self._round = 0
        self._round_ns = 0

    def can_run(self, owner: bytes) -> bool:
        """Whether work is stored or is a dead letter. Also True while this node cannot tell."""
        if self._is_stored(owner) or not self._is_informed():
            return True
        if self._expected or self._fetching:
            self._fetch_expected()
        return owner in self._expected or owner in self._fetching

    def is_stored(self, owner: bytes) -> bool | None:
        """Whether this node has the work or its dead letter, and no copy has succeeded. None while it is reading."""
        if owner in self.finished:
            return False
        if self.finished.has_unread:
            return None
        if self._is_stored(owner):
            return True
        return False if self._is_informed() else None

    def is_dead_letter(self, owner: bytes) -> bool:
        """Whether work is known to be a dead letter."""
        return owner in self._dead

    def has_succeeded(self, owner: bytes) -> bool:
        """Whether a copy of a task with an ancestry is known to have succeeded."""
        return owner in self.finished

    def may_have_run_unseen(self, born_ms: int) -> bool:
        """Whether another member may have attempted work of a chain with this time, and this node lacks its writes."""
        absences = self.finished.absences
        return born_ms <= absences.left_ms() or not absences.has_caught_up()

    def jobs_ms(self, unfinished: JobIndex) -> int:
        """Returns when the oldest job that can still run was first due; 0 while this node cannot tell."""
        if not self._is_informed():
            return 0
        return min(unfinished.first_asked_ms or NO_JOBS_MS, self._dead_jobs.next_due() or NO_JOBS_MS)

    def expect(self, owner: bytes) -> None:
        """Records that a state holds an id for this work, which may reach this node later than its route does."""
        if not self._is_stored(owner) and len(self._expected) < _EXPECTED_MAX:
            self._expected.add(owner)
            self._fetch_expected()

    def changed(self, key: EntryKey, touched: Touched = WHOLE) -> None:
        """Handles a change of a call, a dead letter, a block of messages or a set of other meshes' calls."""
        if is_dead_letter(key):
            self._dead_letter_changed(key)
        elif self._is_started and is_block(key):
            self._block_changed(key, touched)
        elif self._is_started and site_work.is_site_work(key):
            self._changed_sets.add(key)
        elif self._is_started:
            self._calls.update(key, is_stored=self._replica.peek(key) is not None)

    def transferred(self, keys: Iterable[EntryKey]) -> None:
        """Takes the calls of a large shard transfer, whose changes are reported later."""
        if self._is_started:
            self._unread.update(dict.fromkeys(keys))

    def tick(self, *, now_ns: int) -> None:
        """Continues to build the index."""
        self._read_some()

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        return self._kernel.now_ns if self._unread else None

    def _is_stored(self, owner: bytes) -> bool:
        if not self._is_started:
            self._is_started = True
            self._unread.update(dict.fromkeys([*self._stored_calls(), *self._replica.message_blocks()]))
            self._changed_sets.update(self._replica.marked(site_work.TYPE, site_work.MARK))
            self._read_some()
        if owner in self._calls or owner in self._messages or owner in self._dead:
            return True
        while self._changed_sets:
            self._read_site_calls(self._changed_sets.pop())
        return owner in self._site_calls

    def _read_site_calls(self, key: EntryKey) -> None:
        self._site_calls -= self._site_sets.pop(key, set())
        if owners := site_work.open_owners(self._kernel, key):
            self._site_sets[key] = owners
            self._site_calls |= owners

    def _is_informed(self) -> bool:
        if self._unread:
            self._kernel.timers.arm_by(TimedTask.OPEN_WORK, self._kernel.now_ns)
            return False
        return self._kernel.lease.state is not LeaseState.WAITING

    def _read_some(self) -> None:
        budget = SLICE
        while self._unread and budget > 0:
            key, _ = self._unread.popitem()
            budget -= MESSAGES_MAX if is_block(key) else 1
            self.changed(key)

    def _fetch_expected(self) -> None:
        """Stops expecting the owners that a catch-up has not brought, because their work has ended."""
        lease, now_ns = self._kernel.lease, self._kernel.now_ns
        if self._fetching and lease.is_current and lease.has_caught_up(self._round):
            linked = [peer for peer in self._replica.lease.linked_peers() if lease.can_catch_up_with(peer)]
            if lease.has_caught_up_with(self._round, linked):
                self._fetching = set()
        is_due = len(self._expected) >= _EXPECTED_PER_ROUND or now_ns >= self._round_ns + _ROUND_NS
        if self._expected and is_due and not self._fetching:
            self._fetching, self._expected = self._expected, set()
            self._round, self._round_ns = lease.begin_catch_up(), now_ns

    def _dead_letter_changed(self, key: EntryKey) -> None:
        view = self._replica.peek(key)
        self._dead.update(call_key_of(key), is_stored=view is not None and not view.is_hidden)
        found = dead_letter_in(self._replica, key) if job_in(key) else None
        if found is None:
            self._dead_jobs.remove(key)
        else:
            self._dead_jobs.put(key, max(1, found.call.asked_ms))

    def _block_changed(self, block: EntryKey, touched: Touched) -> None:
        view = self._replica.read(block)
        elements: Mapping[bytes, Any] = {} if view is None else view.store.keys
        owners = self._blocks.pop(block, set())
        before = set(owners)
        if touched is WHOLE:
            owners.clear()
        for element in list(elements) if touched is WHOLE else list(touched):
            owner = pin_of(message_key(block, head_of(element)[1]))
            _set_member(owners, owner, element in elements)
        for owner in before ^ owners:  # copies of a message are in different blocks
            self._messages[owner] += 1 if owner in owners else -1
            if not self._messages[owner]:
                del self._messages[owner]
        if owners:
            self._blocks[block] = owners


def _set_member(owners: set[bytes], owner: bytes, is_member: bool) -> None:
    if is_member:
        owners.add(owner)
    else:
        owners.discard(owner)
