"""Tracks which partitions the dispatcher serves next, and which are parked.

A *partition* is the list of due tasks for one target actor. It is *parked* while this node may not run all its tasks,
usually because another node owns its queue (`ownership`).
"""

from collections import OrderedDict

from crdtmesh.runtime.durable.task import Partition


class Parking:
    """Ready and parked partitions. Parked partitions are grouped by queue, and cost no work until they are woken."""

    def __init__(self) -> None:
        self._ready: OrderedDict[Partition, None] = OrderedDict()
        self._parked: OrderedDict[str, dict[Partition, None]] = OrderedDict()
        self._queue_of: dict[Partition, str] = {}

    @property
    def has_ready(self) -> bool:
        """Whether `next` has a partition to return."""
        return bool(self._ready)

    @property
    def has_parked(self) -> bool:
        """Whether any partition is parked."""
        return bool(self._parked)

    def wake(self, partition: Partition) -> None:
        """Queues a partition to be served."""
        self._ready[partition] = None

    def wake_queue(self, name: str) -> None:
        """Queues the parked partitions of a queue to be served."""
        for partition in self._parked.pop(name, {}):
            del self._queue_of[partition]
            self._ready[partition] = None

    def wake_all(self) -> None:
        """Queues all parked partitions to be served."""
        for name in list(self._parked):
            self.wake_queue(name)

    def next(self) -> Partition:
        """Returns the partition that has waited longest to be served. It is no longer parked."""
        partition = self._ready.popitem(last=False)[0]
        name = self._queue_of.pop(partition, None)
        if name is not None:
            del self._parked[name][partition]
            if not self._parked[name]:
                del self._parked[name]
        return partition

    def park(self, partition: Partition, name: str) -> None:
        """Parks a partition that `next` has returned."""
        self._queue_of[partition] = name
        self._parked.setdefault(name, {})[partition] = None

    def probe(self, most: int) -> list[Partition]:
        """Wakes and returns one parked partition from each of up to `most` queues, round-robin."""
        found: list[Partition] = []
        for _ in range(min(most, len(self._parked))):
            name = next(iter(self._parked))
            self._parked.move_to_end(name)
            found.append(next(iter(self._parked[name])))
            self._ready[found[-1]] = None
        return found
