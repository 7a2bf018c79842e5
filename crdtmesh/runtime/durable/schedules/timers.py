"""Interval timers: an action that runs periodically, starting one period after the actor's first activation.

Timers belong to the actor's owner, keep running while the actor is passivated, and activate it again. Every node knows
which actors have timers (`timer_registry`). The rate is fixed: a late occurrence does not move the following ones.

A timer's start time is stored, so that the timer stays on schedule across restarts and changes of the owner. Otherwise
a daily timer would never run on a node that is restarted daily. Most timers also store the time of each occurrence, and
make up for a missed occurrence once.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from heapq import heapify, heappop, heappush
from typing import Final, NamedTuple

from crdtmesh.crdts.core.clock import DRIFT_MS_MAX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.kernel.kernel import Kernel

MS_NS: Final = 1_000_000

STORED_MS_MIN: Final = 5_000
"""The shortest period for which a timer's start time is stored. A faster timer fires between restarts anyway."""

LONG_MS_MIN: Final = 600_000
"""The shortest period of a *long* timer.

A template may have 100,000 instances, so an instance stores the time of each run only if its timer is long.
"""

_LEASE_RECHECK_MS: Final = 500

# How long a missed occurrence waits in a mesh of several nodes. When hosts connect at several nodes together, each node
# takes itself for the owner until the announcements of the others arrive.
_ANNOUNCEMENT_WAIT_MS: Final = 1_000


class DueTimer(NamedTuple):
    """A timer that is due."""

    actor: ActorAddress
    action: str


class Occurrence(NamedTuple):
    """A due time of an actor's timer, which is identified by its position and by the epoch of the actor's timers."""

    due_ns: int
    position: int
    actor: ActorAddress
    epoch: int


class Timers:
    """The timers of one node.

    Args:
        owns: returns whether this node is an actor's owner.
        has_peers: returns whether this node is linked to another node.

    Attributes:
        version: changes whenever timers start or stop.
    """

    def __init__(self, kernel: Kernel, owns: Callable[[ActorAddress], bool], has_peers: Callable[[], bool]) -> None:
        self._kernel = kernel
        self._owns = owns
        self._has_peers = has_peers
        # The timers whose next run makes up for a missed occurrence.
        self._missed: set[DueTimer] = set()
        # `_armed` has each actor's running timers as (action, period), and an epoch that changes whenever they are
        # restarted. An item of the heap `_due` with an older epoch is ignored. `_outdated` counts such items.
        self._armed: dict[ActorAddress, tuple[tuple[tuple[str, int], ...], int]] = {}
        self._due: list[Occurrence] = []
        # The occurrences between `take_due` and `begin`.
        self._taken: set[Occurrence] = set()
        self._epoch = self._outdated = self.version = 0

    def __iter__(self) -> Iterator[tuple[ActorAddress, str, int, int]]:
        """Yields each timer: its actor and action, its period in milliseconds, and when it is due next."""
        for due_ns, index, address, epoch in sorted([*self._due, *self._taken]):
            timers, current = self._armed.get(address, ((), -1))
            if epoch == current:
                yield address, *timers[index], due_ns

    def activated(self, definition: ActorDefinition, *, now_ns: int) -> None:
        """Starts the timers of an actor, unless the same timers are running."""
        address, timers = definition.address, definition.timers
        armed = self._armed.get(address)
        if (armed[0] if armed else ()) == timers:
            return
        self.stop(address)
        epoch = self._epoch = self._epoch + 1
        self._armed[address] = timers, epoch
        self.version += 1
        now_ms = self._kernel.agreed_ms
        # A stored start time in the future came from a fast clock. If it were kept, the timer would wait a full period
        # again after each restart of the node.
        starts = {action: at_ms for action, at_ms in self._starts(address).items() if at_ms <= now_ms + DRIFT_MS_MAX}
        stored = [action for action, period_ms in timers if period_ms >= STORED_MS_MIN]
        if not self._owns(address):
            starts = {}
        elif set(stored) != set(starts):
            self._store(address, {action: starts.get(action, now_ms) for action in stored})
        for index, (action, period_ms) in enumerate(timers):
            elapsed_ms = max(0, now_ms - starts.get(action, now_ms))
            is_missed = period_ms <= elapsed_ms and _stores_occurrences(address, period_ms)
            delay_ms = period_ms - elapsed_ms % period_ms
            if is_missed:
                self._missed.add(DueTimer(address, action))
                delay_ms = _ANNOUNCEMENT_WAIT_MS if self._has_peers() else 0
            heappush(self._due, Occurrence(now_ns + delay_ms * MS_NS, index, address, epoch))

    def stop(self, actor: ActorAddress) -> None:
        """Ends the timers of an actor on this node. Amortised complexity: O(its timers)."""
        armed = self._armed.pop(actor, None)
        if armed is not None:
            self.version += 1
            self._outdated += len(armed[0])
            self._missed -= {DueTimer(actor, action) for action, _ in armed[0]}
        if 2 * self._outdated > len(self._due):
            self._due = [item for item in self._due if self._is_current(item)]
            self._outdated = 0
            heapify(self._due)

    def has_starts(self, actor: ActorAddress) -> bool:
        """Whether start times are stored for an actor's timers."""
        return bool(self._starts(actor))

    def forget(self, actor: ActorAddress) -> None:
        """Removes the stored start times of an actor that was stopped or deleted, so that its timers begin again."""
        if self.has_starts(actor):
            self._store(actor, {})

    def take_due(self, most: int, *, now_ns: int) -> list[Occurrence]:
        """Removes and returns up to `most` due occurrences. Each timer then rests until `begin` gets its occurrence."""
        found: list[Occurrence] = []
        while self._due and self._due[0].due_ns <= now_ns and len(found) < most:
            occurrence = heappop(self._due)
            if self._is_current(occurrence):
                found.append(occurrence)
            else:
                self._outdated -= 1
        self._taken.update(found)
        return found

    def _is_current(self, occurrence: Occurrence) -> bool:
        armed = self._armed.get(occurrence.actor)
        return armed is not None and armed[1] == occurrence.epoch

    def postpone(self, occurrence: Occurrence, *, now_ns: int) -> None:
        """Puts back an occurrence from `take_due`, without counting it as a run."""
        self._taken.discard(occurrence)
        if self._is_current(occurrence):
            heappush(self._due, occurrence._replace(due_ns=now_ns + _LEASE_RECHECK_MS * MS_NS))

    def begin(self, occurrence: Occurrence, *, now_ns: int, needs_majority: bool = False) -> str | None:
        """Schedules a timer's next occurrence, and returns the action to call now, once however late it is; or None.

        For timers with long enough periods, also stores the time of this run, so that a missed run is detected after a
        restart. An occurrence that still waits is therefore not lost with its node. Complexity: O(log timers).
        """
        self._taken.discard(occurrence)
        if not self._is_current(occurrence):
            return None
        due_ns, position, address, _ = occurrence
        action, period_ms = self._armed[address][0][position]
        timer = DueTimer(address, action)
        is_checked = self._is_checked(occurrence)
        if is_checked and needs_majority and not self._kernel.lease.is_current:  # the run would be recorded, and fail
            self.postpone(occurrence, now_ns=now_ns)
            return None
        if is_checked and (delay_ms := self._remaining_ms(address, action, period_ms)):
            heappush(self._due, occurrence._replace(due_ns=now_ns + delay_ms * MS_NS))
            return None
        if _stores_occurrences(address, period_ms) and self._owns(address):
            self._store(address, {**self._starts(address), action: self._kernel.agreed_ms})
        period_ns = period_ms * MS_NS
        missed = (now_ns - due_ns) // period_ns
        heappush(self._due, occurrence._replace(due_ns=due_ns + (missed + 1) * period_ns))
        self._missed.discard(timer)
        return action

    def next_ns(self) -> int | None:
        """Returns when the next timer is due; may be early."""
        return self._due[0][0] if self._due else None

    def next_work_ns(self, needs_majority: Callable[[ActorAddress], bool]) -> int | None:
        """Like `next_ns`, but leaves out the timers that only check whether the majority is back."""
        if not self._kernel.lease.lacks_majority:
            return self.next_ns()
        current = filter(self._is_current, self._due)
        runnable = [each for each in current if not (self._is_checked(each) and needs_majority(each.actor))]
        return min([each.due_ns for each in runnable], default=None)

    def _is_checked(self, occurrence: Occurrence) -> bool:
        """Whether a current occurrence is first compared with the stored time of its timer's last run."""
        timers, _ = self._armed[occurrence.actor]
        action, period_ms = timers[occurrence.position]
        return period_ms >= LONG_MS_MIN or DueTimer(occurrence.actor, action) in self._missed

    def _remaining_ms(self, actor: ActorAddress, action: str, period_ms: int) -> int:
        """Returns how many more milliseconds a long timer or a missed occurrence must wait; 0 to run now.

        A node that has just started must first fetch its peers' writes, because another node may have run the timer
        meanwhile.
        """
        kernel = self._kernel
        if kernel.per_node.is_instance(actor):
            must_wait = not kernel.may_run_per_node_work()
        else:
            is_recent = kernel.now_ns < kernel.lease.since_ns + _ANNOUNCEMENT_WAIT_MS * MS_NS
            must_wait = not kernel.lease.may_run_own_work or (self._has_peers() and is_recent)
        if must_wait:
            return _LEASE_RECHECK_MS
        elapsed_ms = self._kernel.agreed_ms - self._starts(actor).get(action, 0)
        is_early = 0 <= elapsed_ms < period_ms - period_ms // 10  # the tolerance covers clocks that drift
        return period_ms - elapsed_ms if is_early else 0

    def _starts(self, actor: ActorAddress) -> dict[str, int]:
        """Returns the stored time at which each action's timer started or last ran, in Unix milliseconds."""
        view = self._kernel.replica.read(_key(actor))
        value = None if view is None else view.value()
        items = value.items() if isinstance(value, Mapping) else ()
        return {action: at_ms for action, at_ms in items if isinstance(at_ms, int)}

    def _store(self, actor: ActorAddress, starts: dict[str, int]) -> None:
        operation = Operation("set", ({**starts},)) if starts else Operation("clear")
        with suppress(ReplicationError):  # timers are best effort, also on a read-only node
            self._kernel.replica.update(_key(actor), [operation], ticket=None, wall_ms=self._kernel.wall_ms)


def _stores_occurrences(actor: ActorAddress, period_ms: int) -> bool:
    return period_ms >= (LONG_MS_MIN if actor.parent else STORED_MS_MIN)


def _key(actor: ActorAddress) -> EntryKey:
    return mesh_kinds.TIMER_STARTS.key("\x1f".join(actor))
