"""Queues the durable and delayed calls that are due, by target actor, until the dispatcher takes them.

A call's *rank* is the time in its key, and then the time of its write. An actor's outbox calls are written in the order
of its turns and requests, so they start in that order. Clients' calls of one millisecond are ordered by their keys.
"""

from collections import OrderedDict
from collections.abc import Container, Iterable, Mapping
from typing import Final, NamedTuple

from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.crdts.core.clock import DRIFT_MS_MAX, TIME_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.durable_calls import CALLS_MARK
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.durable.calls.shared_calls import SharedCalls
from crdtmesh.runtime.durable.tasks.own_work import is_own
from crdtmesh.runtime.durable.tasks.task import ScheduledCall, TaskList, due_time_of, time_of
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state.durable_calls import CallKind
from crdtmesh.runtime.turns.deduplication.task_pins import pin_of

_DAY_MS: Final = 24 * 3_600_000

# How often the calls that wait for a peer's backlog are checked again.
_RECHECK_NS: Final = 100_000_000

# A rank is one integer, because a backlog's tuples would take twice the memory.
_WRITE_TIME_BITS: Final = TIME_MAX.bit_length()

# How many of a list's oldest calls `move_applied` examines. Applied calls are among the oldest, because they ran first.
_EXAMINED_MAX: Final = 1_024


class _Target(NamedTuple):
    """Where the calls of one action of an actor are queued. `group` is their key in `CallQueue.by_action`."""

    actor: ActorAddress
    task_list: TaskList
    group: tuple[ActorAddress, str]


class _Ready:
    """The durable calls that are due for one target actor.

    Attributes:
        count: the number of due calls, including calls that the dispatcher has taken.
        heap: the calls that were not taken, by rank.
        early: (rank, key) of the outbox calls that may have overtaken earlier calls of the same actor.
        foreign: (rank, key) of the calls that were skipped while this node had no majority. They were submitted at
            other nodes, and a node without a majority runs only its own calls.
    """

    __slots__ = ("count", "early", "foreign", "heap")

    def __init__(self) -> None:
        self.count = 0
        self.heap: KeyedHeap[EntryKey] = KeyedHeap()
        self.foreign: list[tuple[int, EntryKey]] = []
        self.early: list[tuple[int, EntryKey]] = []


class CallQueue:
    """The due durable calls of all actors. The dispatcher takes them through the `Source` protocol.

    Every node queues every due call, but only the node that owns a call takes it and runs it.

    Attributes:
        by_action: maps (actor or template, action) to the due calls, oldest first. Each call has the time at which it
            began to wait.
    """

    def __init__(self, kernel: Kernel, calls: ScheduledCalls, shared: SharedCalls) -> None:
        self._kernel = kernel
        self._calls = calls
        self._shared = shared
        self._ready: dict[TaskList, _Ready] = {}
        self.by_action: dict[tuple[ActorAddress, str], OrderedDict[EntryKey, int]] = {}
        # For each due call: its key in `_ready`, its rank in that heap, and its key in `by_action`.
        self._due: dict[EntryKey, tuple[TaskList, int, tuple[ActorAddress, str]]] = {}
        self._taken: set[EntryKey] = set()
        self._woken: dict[TaskList, None] = {}
        self._with_early: dict[TaskList, None] = {}
        self._recheck_ns = 0
        # The calls of a backlog have few targets, and sharing these objects saves time and memory.
        self._latest: _Target | None = None

    def add(self, key: EntryKey, actor: ActorAddress, action: str) -> None:
        """Queues a call that has become due."""
        if key in self._due:
            return
        now_ms = self._kernel.agreed_ms
        at_ms = time_of(key)
        # `order_ms` only orders the queue. A call without a delay may carry a time from a clock that was far ahead. The
        # cap keeps such a call from staying last in line until that time.
        order_ms = min(at_ms, now_ms + DRIFT_MS_MAX)
        if self._latest is None or self._latest.actor != actor or self._latest.group[1] != action:
            lane = self._kernel.remote_systems.lane_of(actor)
            self._latest = _Target(actor, TaskList(CallKind.CALL, lane), (declared_as(actor), action))
        _, task_list, group = self._latest
        # A due time in 1970 means "at once", so such a call's wait starts now.
        waits_ms = min(at_ms, now_ms) if order_ms > _DAY_MS else now_ms
        if group not in self.by_action:
            self.by_action[group] = OrderedDict()
        self.by_action[group][key] = waits_ms
        if task_list not in self._ready:
            self._ready[task_list] = _Ready()
        ready = self._ready[task_list]
        ready.count += 1
        rank = order_ms << _WRITE_TIME_BITS | self._calls.write_time_of(key)
        ready.heap.put(key, rank)
        self._due[key] = task_list, rank, group
        self._woken[task_list] = None

    def remove(self, key: EntryKey) -> None:
        """Forgets a call that was completed, cancelled or dead-lettered. Complexity: O(1), amortised."""
        found = self._due.pop(key, None)
        if found is None:
            return
        self._taken.discard(key)
        del self.by_action[found[2]][key]
        if not self.by_action[found[2]]:
            del self.by_action[found[2]]
        ready = self._ready[found[0]]
        ready.count -= 1
        if not ready.count:
            del self._ready[found[0]]
            self._woken[found[0]] = None
        else:
            ready.heap.remove(key)

    def overdue(self, task_list: TaskList, before_ms: int, most: int) -> list[EntryKey]:
        """Returns up to `most` of an actor's queued calls that have been waiting since before `before_ms`."""
        ready = self._ready.get(task_list)
        keys = [] if ready is None else ready.heap.front(most)
        return [key for key in keys if self.by_action[self._due[key][2]][key] < before_ms]

    def move_applied(self, task_list: TaskList, instance: ActorAddress, pins: Container[bytes]) -> None:
        """Moves the waiting calls that have one of an instance's pins from the list of its bare name to its own."""
        ready = self._ready.get(task_list)
        for key in [] if ready is None else ready.heap.front(_EXAMINED_MAX):
            if pin_of(key) in pins:
                _, _, (_, action) = self._due[key]
                self.remove(key)
                self.add(key, instance, action)

    # --- `Source`

    def take_woken(self) -> Iterable[TaskList]:
        """Returns and resets the set of actors (as `TaskList`s) that have gained due calls or have none left."""
        if self._with_early and self._recheck_ns <= self._kernel.now_ns:
            self._woken.update(self._with_early)
            self._with_early.clear()
        woken, self._woken = self._woken, {}
        return woken

    def next_ns(self) -> int | None:
        """Returns when `take_woken` has an actor to return, or None."""
        if self._woken:
            return self._kernel.now_ns
        return self._recheck_ns if self._with_early else None

    def has_tasks(self, task_list: TaskList) -> bool:
        """Whether an actor has due calls, including calls that the dispatcher has already taken."""
        return task_list in self._ready

    def take(self, task_list: TaskList, most: int, *, only_own: bool) -> list[ScheduledCall]:
        """Hands out up to `most` due calls, oldest first. With `only_own`, only calls submitted at this node."""
        ready, now_ms = self._ready[task_list], self._kernel.agreed_ms
        while ready.early or (ready.foreign and not only_own):
            rank, key = (ready.early or ready.foreign).pop()
            if key in self._due and key not in self._taken:
                ready.heap.put(key, rank)
        found: list[ScheduledCall] = []
        while len(found) < most and (first := ready.heap.pop()) is not None:
            rank, key = first
            call = self._calls.find(key)
            if call is None:
                continue
            due_ms = due_time_of(key)
            if due_ms > now_ms and key not in self._kernel.delays.ended:  # a wrong clock has queued it too early
                self.remove(key)
                self._calls.schedule_call(due_ms, key)
            elif only_own and not self._is_own(key):
                ready.foreign.append((rank, key))
            elif CALLS_MARK in key.key and self._kernel.standing.may_pass_backlog(key):
                self._hold_early(task_list, rank, key)
            else:
                self._taken.add(key)
                found.append(call._replace(actor=task_list.actor) if task_list.actor.parent else call)  # `move_applied`
        return found

    def started(self, task_list: TaskList, task: ScheduledCall) -> Mapping[str, str]:
        """Returns no routing metadata, because a call, unlike a load-balanced message, needs no particular host."""
        return {}

    def ended(self, task_list: TaskList, task: ScheduledCall, failure: CallFailure | None) -> None:
        """Does nothing, because the queue keeps no record of attempts."""

    def put_back(self, task_list: TaskList, task: ScheduledCall) -> None:
        """Requeues a call that `take` has handed out, unless the call has been removed since."""
        if task.key in self._taken:
            self._taken.remove(task.key)
            own_list, rank, _ = self._due[task.key]
            self._ready[own_list].heap.put(task.key, rank)
            if own_list != task_list:  # it was moved after its first failure
                self._woken[own_list] = None

    def set_aside(self, task_list: TaskList, task: ScheduledCall) -> None:
        """Requeues a call that `take` has handed out, for the time when this node has a majority."""
        if task.key in self._taken:
            self._taken.remove(task.key)
            own_list, rank, _ = self._due[task.key]
            self._ready[own_list].foreign.append((rank, task.key))
            self._woken[own_list] = None

    def stored_ms(self, task: ScheduledCall) -> int:
        """Returns when a call was stored. One that a majority is known to have counts as older than any other."""
        if due_time_of(task.key):
            return 0 if task.key in self._shared else self._shared.written_ms(task.key)
        return task.at_ms + self._kernel.wall_ms - self._kernel.agreed_ms

    def is_open(self, task: ScheduledCall) -> bool:
        """Whether a call is still stored at this node."""
        return self._kernel.replica.peek(task.key) is not None

    def _hold_early(self, task_list: TaskList, rank: int, key: EntryKey) -> None:
        self._ready[task_list].early.append((rank, key))
        if not self._with_early:
            self._recheck_ns = self._kernel.now_ns + _RECHECK_NS
        self._with_early[task_list] = None

    def _is_own(self, key: EntryKey) -> bool:
        if self._kernel.came_due_unseen(due_time_of(key)) and key in self._shared:
            return False
        view = self._kernel.replica.read(key)
        state_key, mark, _ = key.key.partition(CALLS_MARK)
        return view is not None and is_own(self._kernel, key, min(view.store), state_key if mark else "")
