"""Limits the durable calls in flight to remote systems, so that a slow actor delays no other.

Each remote actor or template has its own task list, its *lane*. The lanes of one system share a limit:

- Busy lanes get equal shares of three quarters of it.
- The last quarter is reserved for the first call of an idle lane.
- If even that is used up, idle lanes wait in line. A busy lane needs no place there, because its next reply wakes it.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable
from typing import Final

from crdtmesh.runtime.durable.tasks.task import TaskList

REMOTE_LANE_MAX: Final = 64
"""The most calls in flight for one lane.

Many sites share a mailbox there, and a target without receipts remembers only its last 1,024 operation ids.
"""

FULL_LANES: Final = 8
"""The limit of a system, as a multiple of a lane's. It leaves half of `remote_calls.WINDOW` to direct calls."""


class _System:
    """The calls in flight to one system, by lane and in total, and the idle lanes that wait, in order.

    A lane stays in `counts` from its last reply until it has been served again. It would otherwise lose its share
    whenever all its replies arrive together.
    """

    __slots__ = ("counts", "line", "total")

    def __init__(self) -> None:
        self.counts: Counter[TaskList] = Counter()
        self.total = 0
        self.line: OrderedDict[TaskList, None] = OrderedDict()

    def first(self) -> TaskList | None:
        return next(iter(self.line), None)


class RemoteLanes:
    """Says how many calls of a remote actor may start.

    Args:
        calls_max: the most calls in flight to one system that the node can afford.
        wake: asks the dispatcher to serve a lane.
    """

    def __init__(self, calls_max: int, wake: Callable[[TaskList], None]) -> None:
        self._lane_max = min(REMOTE_LANE_MAX, calls_max // FULL_LANES)
        self._system_max = FULL_LANES * self._lane_max
        self._shared_max = self._system_max * 3 // 4
        self._wake = wake
        # An entry is removed when it has neither lanes nor a line.
        self._systems: dict[str, _System] = {}

    def capacity(self, lane: TaskList) -> int:
        """Returns how many more calls of a lane may start now."""
        system = self._systems.get(lane.actor.system) or _System()
        count = system.counts[lane]
        lanes = len(system.counts) if lane in system.counts else len(system.counts) + 1
        share = min(self._lane_max, self._shared_max // lanes)
        shared = min(share - count, self._shared_max - system.total)
        if count:
            return max(0, shared)
        has_turn = system.first() in (None, lane)
        return max(1, shared) if has_turn and system.total < self._system_max else 0

    def wait(self, lane: TaskList) -> None:
        """Records that a lane has calls and no capacity. It is woken when that may have changed."""
        system = self._systems[lane.actor.system]
        if not system.counts[lane]:
            system.line[lane] = None

    def served(self, lane: TaskList) -> None:
        """Moves the line on if its first lane has had its chance, even if that lane has started nothing."""
        system = self._systems.get(lane.actor.system)
        if system is None:
            return
        if not system.counts[lane]:
            system.counts.pop(lane, None)
        if system.first() == lane and (lane in system.counts or system.total < self._system_max):
            del system.line[lane]
        self._advance(lane.actor.system)

    def started(self, lane: TaskList) -> None:
        """Counts a call as in flight."""
        if lane.actor.system not in self._systems:
            self._systems[lane.actor.system] = _System()
        system = self._systems[lane.actor.system]
        system.counts[lane] += 1
        system.total += 1

    def ended(self, lane: TaskList) -> None:
        """Frees the capacity of a call, and wakes the lanes that may use it."""
        system = self._systems[lane.actor.system]
        system.counts[lane] -= 1
        system.total -= 1
        self._advance(lane.actor.system)
        self._wake(lane)

    def _advance(self, name: str) -> None:
        system = self._systems[name]
        first = system.first()
        if first is not None and system.total < self._system_max:
            self._wake(first)
        elif not system.counts:
            del self._systems[name]
