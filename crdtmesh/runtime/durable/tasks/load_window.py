"""Flow control for tasks whose actors must first load their state from a majority.

A cron occurrence can make the tasks of 100,000 passivated instances due at once. If all started, their loads would
queue at the voters until they time out, along with the node's lease and its clients' calls. So would every retry.
"""

from collections import OrderedDict

from crdtmesh.common.pacing import LOADS_MAX
from crdtmesh.runtime.durable.tasks.task import TaskList
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import Phase


class LoadWindow:
    """The loads that tasks have started, and the task lists that wait for one of them to end."""

    def __init__(self) -> None:
        self._loading: set[Activation] = set()
        self._waiting: OrderedDict[TaskList, None] = OrderedDict()

    @property
    def has_backlog(self) -> bool:
        """Whether a task list waits."""
        return bool(self._waiting)

    @property
    def can_release(self) -> bool:
        """Whether `release` is known to return a task list."""
        return bool(self._waiting) and len(self._loading) < LOADS_MAX

    def holds_back(self, task_list: TaskList) -> bool:
        """Returns whether the window is full. If so, `release` returns the task list later."""
        if len(self._loading) < LOADS_MAX:
            return False
        self._waiting[task_list] = None
        return True

    def started(self, turn: Turn | None) -> None:
        """Counts the load that a task's new turn waits for, if there is one."""
        if turn is not None and turn.activation is not None and turn.activation.phase is Phase.LOADING:
            self._loading.add(turn.activation)

    def release(self) -> list[TaskList]:
        """Forgets the loads that have ended. Removes and returns the oldest task lists that now fit."""
        if self._loading:
            self._loading = {each for each in self._loading if each.phase is Phase.LOADING}
        count = min(len(self._waiting), LOADS_MAX - len(self._loading))
        return [self._waiting.popitem(last=False)[0] for _ in range(count)]
