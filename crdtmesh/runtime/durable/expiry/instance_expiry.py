"""Ends an instance whose state has expired, or that has deleted itself: removes its record, timers and subscriptions.

The state expires as an entry (`replication.state.expiry.lifetimes`). This module only follows it, and never removes a
state. An instance that its template's ttl governs has a *deadline* (`expiry.deadlines`), which holds its earliest end.
That is one ttl after the creation, and matters while the instance has no state. A deletion (`turns.writes.deletions`)
stores a deadline that has passed, also without a ttl. Each change of these entries queues a check, which compares them
and repairs the difference:

| State | Record | Deadline | Step |
|---|---|---|---|
| undated | any | any | date the lifetime (`Lifetimes.start_ms`), and likewise an undated deadline |
| obsolete | any | any | lift the lifetime (`Lifetimes.is_obsolete`) |
| expires | yes | none | store the deadline |
| does not expire | yes | yes | remove the deadline |
| none, deleted, or expired and held (`held_values`) | any | has passed | end the instance |
| expired | newer than the expiry | has passed | end the instance |
| none, or deleted | older than the tombstone | a tombstone | end the instance again |
| none, or deleted | none, but timers are stored | none | stop the timers |
| governed by the ttl | none | any | record the instance again, with its timers and subscriptions |

The last five steps first read the state from a majority, which fetches a state that this node lacks and confirms a
removal that it has. A write that is concurrent with the end therefore leads to the last row. One voter checks soon, and
the others later in case it has failed.

If the template has no ttl, such a write has no lifetime, and queues no check. The removal of the deadline does so
instead, at each node that knows the template. The node repeats it while a turn of that instance may still write. It
removes the deadline of such a state only after a majority has the state, because a partition could hide an end.

An end removes only what its node has seen. A missing voter may hold a record that it never pushed, so a deletion then
leaves a *tombstone* in place of the deadline. Recording the instance again removes the tombstone. The times are
compared as well, because a partitioned node that spawns the instance later leaves the tombstone in place.

The module is long because all rows share one queue of checks, and each step can lead to another row.
"""

import enum
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Final, NamedTuple

from crdtmesh.common.entry_keys import DEADLINE_PREFIX, INSTANCE_SEPARATOR
from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.common.pacing import LOADS_MAX, STARTS_PER_PASS_MAX, expiry_budget
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.lifetime import UNLIMITED, Lifetime
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey, ReadAt, TicketEvent
from crdtmesh.replication.state.expiry.expiry import EXPIRY_TYPE, expiring_key, expiry_key
from crdtmesh.runtime.address import ActorAddress, address_of, declared_as, state_key
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE
from crdtmesh.runtime.durable.expiry.deadlines import Deadline, InstanceDeadlines
from crdtmesh.runtime.durable.expiry.held_values import is_needed
from crdtmesh.runtime.durable.expiry.parked_checks import ParkedChecks
from crdtmesh.runtime.durable.scheduler import Scheduler
from crdtmesh.runtime.durable.schedules.timer_registry import registered_actor
from crdtmesh.runtime.errors import RuntimeRefusal
from crdtmesh.runtime.hosts.hosts import longest_ttl_ms
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.stopped_expiries import StoppedExpiries
from crdtmesh.runtime.registry.template_ttls import declared_ttls
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.state.linearizable_registers import is_nothing
from crdtmesh.runtime.state.opaque_state import SIBLINGS_TYPE, current
from crdtmesh.runtime.topics.channels import Channels
from crdtmesh.runtime.turns.surviving_writes import has_state_from_call

CHECK_NS: Final = 1_000_000_000
"""The delay of a check at the voter that hashing picks. Changes within it share one check."""

FALLBACK_NS: Final = 10_000_000_000
"""The delay of a check at the other nodes, and of another attempt."""

# The monotonic clock stops while a machine sleeps, so a distant deadline is compared with the wall clock this often.
_WAIT_MS_MAX: Final = 3_600_000

# The instances that are reviewed or queued at a time, which takes a few milliseconds, and the pause between such
# batches. `common.pacing` limits the search and the checks.
_SLICE: Final = 128
_PAUSE_NS: Final = 3_000_000

_READ_TIMEOUT_NS: Final = 5_000_000_000
_MS_NS: Final = 1_000_000

# The deadlines of an instance that has deleted itself, and of one that a client is deleting. Both have passed by any
# clock.
_LONG_AGO_MS: Final = 1
_DELETING_MS: Final = 2


class _Step(enum.Enum):
    """The steps that first read the state from a majority."""

    END = enum.auto()
    RESTORE = enum.auto()
    KEEP = enum.auto()
    STOP_TIMERS = enum.auto()


class _Read(NamedTuple):
    """The ticket of a read of an instance's state from a majority."""

    state: EntryKey


class InstanceExpiry:
    """Keeps the records, timers and subscriptions of expiring instances in step with their states.

    Args:
        is_active: returns whether an instance has an activation at this node.
        was_rolled_back: this node last ran a version that does not renew lifetimes.

    Attributes:
        stopped: the templates whose expiry a host without the ttl has stopped.
    """

    def __init__(
        self,
        kernel: Kernel,
        instances: Instances,
        channels: Channels,
        scheduler: Scheduler,
        routes: PeerCalls,
        *,
        is_active: Callable[[ActorAddress], bool],
        was_rolled_back: bool,
    ) -> None:
        self._kernel = kernel
        self._replica = replica = kernel.replica
        self._instances = instances
        self._channels = channels
        self._scheduler = scheduler
        self._routes = routes
        self._deadlines = InstanceDeadlines(kernel)
        self.stopped = StoppedExpiries(kernel)
        self._is_active = is_active
        # An instance stays here only until its check, or while it has no state. Its state's key identifies it.
        self._checks: KeyedHeap[EntryKey] = KeyedHeap()
        self._reading: set[EntryKey] = set()
        self._created_count = 0  # the instances with a ttl that this node has created since the last tick
        # The instances that have ended while no lifetime may queue a check of their state. Each stays until its check.
        self._ended: set[EntryKey] = set()
        self._undated = ParkedChecks(lambda _: self._can_date())
        self._without_majority = ParkedChecks(lambda _: kernel.lease.is_current)
        self._tombstones = ParkedChecks(self._may_remove_tombstone)
        self._parked = (self._undated, self._without_majority, self._tombstones)
        self._unsearched: Iterator[EntryKey] | None = None
        # The expiry times that a release may have outdated.
        self._unreviewed: Iterator[EntryKey] | None = None
        self._was_rolled_back = was_rolled_back
        if replica.systems():
            self._unsearched = replica.marked(EXPIRY_TYPE, INSTANCE_SEPARATOR)  # expiry times and deadlines
            kernel.timers.arm_by(TimedTask.EXPIRE, 0)
        replica.lifetimes.is_supported = lambda: not self._was_rolled_back

    def hosts_changed(self) -> None:
        """Updates the templates' ttls, because hosts or members have come or gone."""
        lifetimes = self._replica.lifetimes
        declared = declared_ttls(self._instances.hosts, self._instances.remote_offers)
        self.stopped.declared(declared)
        ttls = {template: longest_ttl_ms(each) for template, each in declared.items()}
        if any(ttl_ms == 0 and lifetimes.ttls.get(template) != 0 for template, ttl_ms in ttls.items()):
            self._begin_review()
        lifetimes.declare(ttls)

    def created(self, instance: ActorAddress) -> None:
        """Gives a newly recorded instance its deadline, or removes the tombstone of its predecessor."""
        state = self._state_of(instance)
        if state is not None and (ttl_ms := self._replica.lifetimes.ttl_of(state)):
            self._created_count += 1
            self._deadlines.store(instance, self._deadline_after(ttl_ms, state))
        elif self._deadlines.has_only_tombstone(instance):
            self.forget(instance)

    def _deadline_after(self, ttl_ms: int, state: EntryKey) -> Deadline:
        start_ms = self._replica.lifetimes.start_ms(self._kernel.wall_ms)
        if start_ms is None:
            return Deadline(ttl_ms, 0, state.type_name)
        return Deadline(0, start_ms + ttl_ms, state.type_name)

    def forget(self, instance: ActorAddress) -> None:
        """Removes an instance's deadline, if it has one. Raises `ReplicationError` if the node is read-only."""
        self._deadlines.remove(instance)

    def end_if_due(self, instance: ActorAddress) -> None:
        """Prepares the spawn of an instance that has expired but is still recorded, by ending it now.

        The spawn then writes every part again, so it survives another node's concurrent end. The time decides, because
        a node without a majority hides no state. If the state was renewed elsewhere, only the timers start again.

        Raises:
            ReplicationError: the node is read-only.
        """
        state = self._state_of(instance) if self._instances.is_recorded(instance) else None
        if state is not None and self._is_due(instance, state):
            self._unregister(instance)
            self.forget(instance)

    def _is_due(self, instance: ActorAddress, state: EntryKey) -> bool:
        replica, now_ms = self._replica, self._kernel.agreed_ms
        if not self._can_date():  # this node's own clock may be slow
            now_ms = max(now_ms, replica.lease.clock.last_known_ms(self._kernel.now_ns))
        deadline = self._deadlines.of(instance)
        if deadline is not None and (deadline.undated_ttl_ms or deadline.end_ms > now_ms):
            return False
        if self._has_lapsed(state):
            return True
        if (expires_ms := replica.expires_ms(state)) is not None:
            return expires_ms <= now_ms
        return deadline is not None and replica.written(state) is None and replica.lifetimes.of(state) is None

    def has_ended(self, state: EntryKey) -> bool:
        """Whether an instance only awaits its removal. A spawn renews its deadline, while the old state remains."""
        return self._has_lapsed(state) and not self._has_open_deadline(state) and not self._outlives(state)

    def _outlives(self, state: EntryKey) -> bool:
        """Whether an instance was spawned after its state expired, by a release without a ttl, and so never ends."""
        if self._state_of(address_of(state.system, state.key)) is not None or self._is_removal_marker(state):
            return False
        return self._is_recorded_after(state)

    def _is_recorded_after(self, state: EntryKey) -> bool:
        """Whether an instance was created again after its state had expired, whose removal may come much later."""
        expires_ms = self._replica.expires_ms(state)
        recorded_ms = self._instances.recorded_ms(address_of(state.system, state.key))
        return expires_ms is not None and recorded_ms is not None and expires_ms <= recorded_ms

    def _has_open_deadline(self, state: EntryKey) -> bool:
        deadline = self._deadlines.of(address_of(state.system, state.key))
        return deadline is not None and (deadline.undated_ttl_ms > 0 or deadline.end_ms > self._kernel.agreed_ms)

    def _has_lapsed(self, state: EntryKey) -> bool:
        """Whether a state has expired, or else is missing after its instance's deadline."""
        replica = self._replica
        entry = replica.written(state)
        if entry is not None and not entry.is_hidden:
            # A node hides nothing in its first seconds, but must not record an ended instance again for its held value.
            return self._is_held(state) and not self._instances.is_recorded(address_of(state.system, state.key))
        if replica.lifetimes.of(state) is not None:
            return entry is not None
        if entry is None and replica.expires_ms(state) is not None:
            return False
        deadline = self._deadlines.of(address_of(state.system, state.key))
        return deadline is not None and 0 < deadline.end_ms <= self._kernel.agreed_ms

    def value_held(self, state: EntryKey) -> None:
        """Queues the end of an instance whose state expiry would now remove, if open work did not hold it."""
        if INSTANCE_SEPARATOR in state.key and self._instances.is_recorded(address_of(state.system, state.key)):
            self._queue(state)

    def _is_held(self, state: EntryKey) -> bool:
        """Whether a single-writer state has expired, and is stored only for its deduplication records."""
        if state.type_name != OPAQUE_TYPE or (expires_ms := self._replica.expires_ms(state)) is None:
            return False
        return expires_ms <= self._kernel.agreed_ms and is_needed(self._replica, state, self._kernel.wall_ms)

    # --- deletions

    def deleted(self, activation: Activation, now_ns: int) -> None:
        """Makes an instance end once its removal marker is confirmed, even if this node fails."""
        self._deadlines.store(activation.definition.address, Deadline(0, _LONG_AGO_MS, OPAQUE_TYPE))

    def announce_deletion(self, instance: ActorAddress) -> None:
        """Makes a single-writer instance count as ended, at every node, as soon as a client has removed its state.

        Its record goes only after the state. An occurrence or a message in between would store a state that nobody
        lists.
        """
        if self._instances.has_registered_timers(instance) or self._channels.instance_topics(instance):
            with self._replica.ahead():
                self._deadlines.store(instance, Deadline(0, _DELETING_MS, OPAQUE_TYPE))

    def is_being_deleted(self, instance: ActorAddress) -> bool:
        """Whether a client of any node has announced the deletion of an instance."""
        deadline = self._deadlines.of(instance)
        return deadline is not None and deadline.end_ms == _DELETING_MS

    def deletion_confirmed(self, activation: Activation, now_ns: int) -> None:
        """Ends an instance whose removal marker a majority has confirmed, unless its state was written again."""
        assert activation.key is not None
        if self._is_removal_marker(activation.key):
            self._take(_Step.END, activation.definition.address, activation.key)

    def record_removed(self, activation: Activation) -> None:
        """Queues a check of an active instance that was deleted, if a call's write may have survived that."""
        if has_state_from_call(self._replica, activation) and self._instances.has_stored_state(activation):
            assert activation.key is not None
            self._ended.add(activation.key)
            self._queue(activation.key)

    def _is_removal_marker(self, state: EntryKey) -> bool:
        entry = self._replica.written(state) if state.type_name == OPAQUE_TYPE else None
        return entry is not None and entry.is_hidden and is_nothing(current(entry.store))

    def _has_no_state(self, state: EntryKey) -> bool:
        return self._replica.written(state) is None or self._is_removal_marker(state)

    def _needs_tombstone(self, state: EntryKey) -> bool:
        """Whether a deleted instance's record may still arrive. The marker goes after at most `ttl_wait_s`."""
        return self._is_removal_marker(state) and self._kernel.standing.misses_voter

    def _has_late_record(self, instance: ActorAddress, state: EntryKey) -> bool:
        """Whether a deleted instance has a record from before its deletion."""
        deleted_ms = self._deadlines.deleted_ms(instance)
        if deleted_ms is None or not self._has_no_state(state):
            return False
        recorded_ms = self._instances.recorded_ms(instance)
        return recorded_ms is not None and recorded_ms < deleted_ms

    def _may_remove_tombstone(self, state: EntryKey) -> bool:
        # Without a majority, the removal marker may not have arrived.
        return self._kernel.lease.is_current and not self._needs_tombstone(state)

    def _review_tombstone(self, instance: ActorAddress, state: EntryKey) -> None:
        """Removes a tombstone that is no longer needed, or parks its check until then."""
        if not self._may_remove_tombstone(state):
            self._park(self._tombstones, state)
            return
        with suppress(ReplicationError):
            self.forget(instance)

    # --- finding the instances to check

    def changed(self, key: EntryKey) -> None:
        """Queues a check if a changed entry holds an instance's expiry time or deadline, or registers its timers."""
        if key.system == MESH_SYSTEM and (timed := registered_actor(key)) is not None:
            self._timers_changed(timed)
            return
        if key.type_name != EXPIRY_TYPE or INSTANCE_SEPARATOR not in key.key:
            return
        if key.system != MESH_SYSTEM:
            state = expiring_key(key)
        elif key.key.startswith(DEADLINE_PREFIX) and key.key.count(INSTANCE_SEPARATOR) == 3:
            _, system, name, template = key.key.split(INSTANCE_SEPARATOR)
            instance = ActorAddress(system, name, template)
            state = self._state_of(instance)
            if state is None and (state := self._declared_state(instance, has_ttl=False)) is not None:
                self._ended.add(state)
            if state is None and self._deadlines.has_only_tombstone(instance):  # no host has declared the template yet
                state = EntryKey(system, state_key(instance), OPAQUE_TYPE)
        else:
            return
        if state is not None and SEPARATOR not in state.key:
            self._queue(state)

    def _timers_changed(self, actor: ActorAddress) -> None:
        if not actor.parent or self._instances.recorded_ms(actor) is not None:
            return
        if (state := self._state_of(actor) or self._declared_state(actor, has_ttl=False)) is not None:
            self._queue(state, FALLBACK_NS)  # the record may come from another node, and arrive later

    def _state_of(self, instance: ActorAddress) -> EntryKey | None:
        """Returns the key of an instance's state, if its deadline or its template says which type that has."""
        if (deadline := self._deadlines.of(instance)) is not None:
            return EntryKey(instance.system, state_key(instance), deadline.type_name)
        return self._declared_state(instance, has_ttl=True)

    def _declared_state(self, instance: ActorAddress, *, has_ttl: bool) -> EntryKey | None:
        for template, ttl_ms in self._replica.lifetimes.ttls.items():
            if bool(ttl_ms) == has_ttl and template.key == instance.parent and template.system == instance.system:
                return template._replace(key=state_key(instance))
        return None

    def _queue(self, state: EntryKey, after_ns: int = 0) -> None:
        kernel = self._kernel
        queued_ns = self._checks.rank_of(state)
        if queued_ns is not None and queued_ns <= kernel.now_ns + after_ns + FALLBACK_NS:
            return
        voters = sorted(kernel.lease.voters.intersection([kernel.placement.node, *self._routes.reachable]))
        is_picked = not voters or kernel.placement.winner(address_of(*state[:2]), voters) == kernel.placement.node
        due_ns = kernel.now_ns + after_ns + (CHECK_NS if is_picked else FALLBACK_NS)
        self._checks.put(state, due_ns)
        kernel.timers.arm_by(TimedTask.EXPIRE, due_ns)

    def _park(self, parked: ParkedChecks, state: EntryKey) -> None:
        parked.add(state)
        self._kernel.timers.arm_by(TimedTask.EXPIRE, self._kernel.now_ns + CHECK_NS)

    def tick(self, *, now_ns: int) -> None:
        """Searches some of the entries that were stored at the start, and checks the instances that are due."""
        if self._was_rolled_back:
            self._lift_lifetimes()
        if self._unreviewed is not None:
            self._review(list(islice(self._unreviewed, _SLICE)))
        if self._unsearched is not None:
            keys = list(islice(self._unsearched, STARTS_PER_PASS_MAX))
            if len(keys) < STARTS_PER_PASS_MAX:
                self._unsearched = None
            for key in keys:
                self.changed(key)
        for parked in self._parked:
            for state in parked.take(_SLICE):
                self._queue(state)
        budget = expiry_budget(self._created_count)
        self._created_count = 0
        free_reads = max(0, max(budget, LOADS_MAX) - len(self._reading))
        for state in self._checks.pop_due(now_ns, min(budget, free_reads)):
            self._check(state, is_confirmed=False)

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        work_ns = self.next_work_ns()
        if not any(self._parked):
            return work_ns
        poll_ns = self._kernel.now_ns + CHECK_NS
        return poll_ns if work_ns is None else min(work_ns, poll_ns)

    def next_work_ns(self) -> int | None:
        """Like `next_ns`, without the poll of the parked checks."""
        soon_ns, due_ns = self._kernel.now_ns + _PAUSE_NS, self._checks.next_due()
        is_searching = self._unsearched is not None or self._unreviewed is not None
        if is_searching or any(parked.can_resume() for parked in self._parked):
            return soon_ns
        return None if due_ns is None else max(due_ns, soon_ns)

    def answered(self, event: TicketEvent) -> None:
        """Handles the outcome of a read from a majority. Ignores other tickets."""
        if not isinstance(ticket := event.ticket, _Read):
            return
        self._reading.discard(ticket.state)
        if isinstance(event, ReadAt):
            self._check(ticket.state, is_confirmed=True)
        else:
            self._queue(ticket.state, FALLBACK_NS)

    # --- checking an instance

    def _check(self, state: EntryKey, *, is_confirmed: bool) -> None:
        kernel, instance = self._kernel, address_of(state.system, state.key)
        if self._replica.is_read_only or state in self._reading:
            return
        for parked in self._parked:
            parked.discard(state)
        step: _Step | None = None
        if not self._date(instance, state):
            step = self._leftover(instance, state) or self._compare(instance, state)
        if step is None:
            if state in self._ended and self._is_active(instance) and not self._instances.is_recorded(instance):
                self._queue(state)
            else:
                self._ended.discard(state)
            if self._deadlines.has_only_tombstone(instance):
                self._review_tombstone(instance, state)
            return
        if step is _Step.RESTORE and self._instances.kind(declared_as(instance)) is None:
            self._queue(state, FALLBACK_NS)
        elif is_confirmed and step is _Step.STOP_TIMERS:
            self._scheduler.stop(instance)
            self._queue(state)  # a running turn may still write
        elif is_confirmed:
            self._ended.discard(state)
            self._take(step, instance, state)
        elif kernel.lease.is_current:
            self._reading.add(state)
            timeout_ns, now_ns = _READ_TIMEOUT_NS, kernel.now_ns
            self._replica.read_at(state, level=MAJORITY, ticket=_Read(state), timeout_ns=timeout_ns, now_ns=now_ns)
        else:
            self._park(self._without_majority, state)

    def _can_date(self) -> bool:
        return self._replica.lifetimes.start_ms(self._kernel.wall_ms) is not None

    def _date(self, instance: ActorAddress, state: EntryKey) -> bool:
        """Dates an instance's lifetime and deadline, or waits until it can. Returns False if neither needs it."""
        lifetimes, deadline = self._replica.lifetimes, self._deadlines.of(instance)
        lifetime = lifetimes.of(state)
        needs_lifetime = lifetime is not None and (lifetime.is_undated or lifetimes.is_obsolete(state))
        if not needs_lifetime and (deadline is None or not deadline.undated_ttl_ms):
            return False
        if not self._can_date():
            self._park(self._undated, state)
        elif lifetime is not None and needs_lifetime:
            with suppress(ReplicationError):
                self._store_lifetime(state, lifetimes.dated(state, lifetime, wall_ms=self._kernel.wall_ms))
        elif deadline is not None:
            state = state._replace(type_name=deadline.type_name)
            self._deadlines.store(instance, self._deadline_after(deadline.undated_ttl_ms, state))
        return True

    def _store_lifetime(self, state: EntryKey, lifetime: Lifetime) -> None:
        write = Operation("set", ([*lifetime],))
        self._replica.update(expiry_key(state), [write], ticket=None, wall_ms=self._kernel.wall_ms)

    def _leftover(self, instance: ActorAddress, state: EntryKey) -> _Step | None:
        """Returns the step that removes what was written concurrently with an instance's end, if any."""
        if self._has_late_record(instance, state):
            return _Step.END
        if self._deadlines.of(instance) is not None or self._instances.is_recorded(instance):
            return None
        return _Step.STOP_TIMERS if self._has_no_state(state) and self._scheduler.has_stored_timers(instance) else None

    def _compare(self, instance: ActorAddress, state: EntryKey) -> _Step | None:
        """Updates an instance's deadline, and returns the step that needs a majority, if any."""
        replica, now_ms = self._replica, self._kernel.agreed_ms
        deadline, expires_ms = self._deadlines.of(instance), replica.expires_ms(state)
        if deadline is not None and deadline.type_name != state.type_name:
            return None  # another entry has the state's key
        if deadline is not None and self._is_removal_marker(state):  # `held_values` may keep the marker for long
            return self._end_at(deadline, state)
        if deadline is not None and self._is_expired_but_stored(state):
            return self._end_at(deadline, state)
        is_recorded = self._instances.is_recorded(instance)
        if is_recorded and deadline is not None and expires_ms is not None:
            if now_ms < expires_ms < deadline.end_ms:  # an explicit ttl is shorter than that of the template
                self._deadlines.store(instance, deadline._replace(end_ms=expires_ms))
            return None
        has_lifetime = replica.lifetimes.of(state) is not None
        is_governed = has_lifetime or (expires_ms is not None and bool(replica.lifetimes.ttl_of(state)))
        if not is_recorded and (is_governed or state in self._ended) and replica.peek(state) is not None:
            return None if self._has_lapsed(state) else _Step.RESTORE
        if deadline is None:
            if is_recorded and is_governed and expires_ms is not None and not self._outlives(state):
                self._deadlines.store(instance, Deadline(0, expires_ms, state.type_name))
            return None
        return None if expires_ms is not None else self._without_expiry(instance, state, deadline)

    def _is_expired_but_stored(self, state: EntryKey) -> bool:
        """Whether an instance must end without waiting for the removal of its expired state."""
        entry = self._replica.written(state)
        if entry is not None and entry.is_hidden and self._is_recorded_after(state):
            return True
        return self._is_held(state) and self._has_lapsed(state)

    def _without_expiry(self, instance: ActorAddress, state: EntryKey, deadline: Deadline) -> _Step | None:
        """Like `_compare`, for an instance that has a deadline, and either no state or one that does not expire."""
        replica = self._replica
        if replica.lifetimes.of(state) is not None:
            with suppress(ReplicationError):
                self.forget(instance)
            return None
        return _Step.KEEP if replica.written(state) is not None else self._end_at(deadline, state)

    def _end_at(self, deadline: Deadline, state: EntryKey) -> _Step | None:
        """Returns END if the deadline of an instance without a state has passed. Otherwise queues another check."""
        now_ms = self._kernel.agreed_ms
        if now_ms < deadline.end_ms:
            self._queue(state, min(deadline.end_ms - now_ms, _WAIT_MS_MAX) * _MS_NS)
            return None
        return _Step.END

    def _take(self, step: _Step, instance: ActorAddress, state: EntryKey) -> None:
        wall_ms = self._kernel.wall_ms
        # The name of a directly written state may be invalid for an actor, and a topic may be full.
        with suppress(ReplicationError, RuntimeRefusal):
            if step is _Step.KEEP:
                self.forget(instance)
                return
            if step is _Step.RESTORE:
                self._instances.spawnable([instance])
                self._instances.remember(instance, wall_ms=wall_ms)
                self._channels.spawned(instance)
                return
            revisions = state._replace(type_name=SIBLINGS_TYPE)
            if state.type_name == OPAQUE_TYPE and self._replica.peek(revisions) is not None:
                self._replica.update(revisions, [Operation("clear")], ticket=None, wall_ms=wall_ms)
            self._unregister(instance)
            if self._needs_tombstone(state):
                self._deadlines.store_tombstone(instance)
                self._queue(state)
            else:
                self.forget(instance)

    def _unregister(self, instance: ActorAddress) -> None:
        self._instances.forget(instance, wall_ms=self._kernel.wall_ms)
        self._scheduler.stop(instance)
        self._channels.end(instance)  # unlike a deletion, it leaves the waiting messages

    # --- releases and rollbacks

    def _begin_review(self) -> None:
        self._unreviewed = self._replica.marked(EXPIRY_TYPE, INSTANCE_SEPARATOR)
        self._kernel.timers.arm_by(TimedTask.EXPIRE, 0)

    def _review(self, companions: list[EntryKey]) -> None:
        """Queues a check for each obsolete lifetime."""
        lifetimes = self._replica.lifetimes
        for state in filter(None, map(expiring_key, companions)):
            if lifetimes.ttl_of(state) == 0 and (lifetime := lifetimes.of(state)) is not None and lifetime.ttl_ms:
                self.stopped.affected(declared_as(address_of(state.system, state.key)))
                if lifetimes.is_obsolete(state):
                    self._queue(state)
        if len(companions) < _SLICE:
            self._unreviewed = None

    def _lift_lifetimes(self) -> None:
        """Lifts the lifetimes of a store that last ran without them, because no host has said whether a ttl applies.

        It takes one pass at the start, because the next start would not know of it.
        """
        for state in filter(None, map(expiring_key, self._replica.marked(EXPIRY_TYPE, INSTANCE_SEPARATOR))):
            self._drop_time(state)
        self._was_rolled_back = False

    def _drop_time(self, state: EntryKey) -> None:
        lifetime = self._replica.lifetimes.in_companion(state)
        if lifetime is not None and lifetime.until_ms:
            with suppress(ReplicationError):
                self._store_lifetime(state, UNLIMITED)
