"""Tracks which task lists the dispatcher serves next, and which are parked.

A *task list* has the due tasks for one target actor. It is *parked* while this node may not run all its tasks, usually
because another node owns its queue (`ownership`).
"""

from collections import OrderedDict

from crdtmesh.runtime.durable.tasks.task import TaskList


class Parking:
    """Tracks which actors' due tasks the dispatcher should try to start, and which it has set aside (*parked*).

    A task list is parked while this node may not run all its tasks. It costs no work until it is woken or probed. A
    *queue* is a set of task lists that one node owns.
    """

    def __init__(self) -> None:
        self._ready: OrderedDict[TaskList, None] = OrderedDict()
        self._parked: OrderedDict[str, dict[TaskList, None]] = OrderedDict()
        self._queue_of: dict[TaskList, str] = {}

    @property
    def has_ready(self) -> bool:
        """Whether any actor's due tasks are waiting for the dispatcher to try them, so that `next` may be called."""
        return bool(self._ready)

    @property
    def has_parked(self) -> bool:
        """Whether any actor's due tasks are set aside, because this node may not run them now."""
        return bool(self._parked)

    def is_parked(self, name: str) -> bool:
        """Whether due tasks of a queue are set aside."""
        return name in self._parked

    def wake(self, task_list: TaskList) -> None:
        """Asks the dispatcher to try to start one actor's due calls or messages."""
        self._ready[task_list] = None

    def wake_queue(self, name: str) -> None:
        """Asks the dispatcher to retry the due tasks that `park` set aside for a queue, whose owner may be new."""
        for task_list in self._parked.pop(name, {}):
            del self._queue_of[task_list]
            self._ready[task_list] = None

    def wake_all(self) -> None:
        """Asks the dispatcher to retry all due tasks that were set aside because this node could not run them."""
        for name in list(self._parked):
            self.wake_queue(name)

    def next(self) -> TaskList:
        """Removes and returns the task list that has waited longest for the dispatcher. It is no longer set aside."""
        task_list = self._ready.popitem(last=False)[0]
        name = self._queue_of.pop(task_list, None)
        if name is not None:
            del self._parked[name][task_list]
            if not self._parked[name]:
                del self._parked[name]
        return task_list

    def park(self, task_list: TaskList, name: str) -> None:
        """Sets aside due tasks that this node may not run, until `wake_queue(name)`. The list must come from `next`."""
        self._queue_of[task_list] = name
        self._parked.setdefault(name, {})[task_list] = None

    def probe(self, most: int) -> list[TaskList]:
        """Retries a sample of the tasks that this node could not run, to detect unreported changes of ownership.

        One parked task list is woken from each of up to `most` queues, round-robin. Returns these lists.
        """
        found: list[TaskList] = []
        for _ in range(min(most, len(self._parked))):
            name = next(iter(self._parked))
            self._parked.move_to_end(name)
            found.append(next(iter(self._parked[name])))
            self._ready[found[-1]] = None
        return found
