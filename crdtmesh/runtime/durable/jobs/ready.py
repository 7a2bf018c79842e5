"""Queues the jobs that this node may start, by actor and action: highest priority first, then oldest first."""

import enum
from collections.abc import Iterable
from heapq import heapify, heappop, heappush
from typing import TypeAlias

from crdtmesh.runtime.durable.jobs.records import Job, Kind

_Item: TypeAlias = tuple[int, int, int, str]
"""A queued job, in sort order: its negated priority, when it was first due, a sequence number, and its id."""


class Lane(enum.IntEnum):
    """The condition under which a queued job may start.

    Each condition has its own queue, so that a job that cannot start does not block jobs that can.
    """

    NORMAL = enum.auto()
    SUSPECT = enum.auto()
    """Jobs that are suspected of crashing their hosts. A host runs only one suspect at a time."""
    IMMEDIATE = enum.auto()
    """Jobs that this node accepted without a majority, under a generated id that no other node can have.

    They may start during the grace period after the loss of the majority, in which all other jobs wait.
    """
    FAILOVER = enum.auto()
    """Jobs that one of exactly two voters runs in place of the other. They cannot be transferred to another node."""


class _Heap:
    """The queued jobs of one actor, action and `Lane`.

    Removal is lazy: an item stays until it reaches the top, or until removed items outnumber the live ones.
    """

    __slots__ = ("count", "items", "kind", "lane")

    def __init__(self, kind: Kind, lane: Lane) -> None:
        self.kind = kind
        self.lane = lane
        self.items: list[_Item] = []
        self.count = 0


class ReadyJobs:
    """The jobs that wait at this node for a host with free capacity. Insertion and removal take amortised O(log n)."""

    def __init__(self) -> None:
        self._heaps: dict[Kind, dict[Lane, _Heap]] = {}
        self._members: dict[str, tuple[_Heap, _Item]] = {}
        self._sequence = 0

    @property
    def kinds(self) -> Iterable[Kind]:
        """The (actor, action) pairs that have queued jobs."""
        return self._heaps.keys()

    def has(self, kind: Kind) -> bool:
        """Whether any jobs of this actor and action are queued."""
        return kind in self._heaps

    def put(self, job: Job, lane: Lane) -> None:
        """Adds a job to the queue for its start condition (`lane`). If it is there already, it keeps its position."""
        member = self._members.get(job.id)
        if member is not None and member[0].lane is lane and member[0].kind == job.kind:
            return
        self.remove(job.id)
        lanes = self._heaps.setdefault(job.kind, {})
        heap = lanes.get(lane) or lanes.setdefault(lane, _Heap(job.kind, lane))
        self._sequence += 1
        item = (-job.priority, job.asked_ms, self._sequence, job.id)
        heappush(heap.items, item)
        heap.count += 1
        self._members[job.id] = heap, item

    def remove(self, job: str) -> None:
        """Removes a job; unknown ids are ignored."""
        member = self._members.pop(job, None)
        if member is None:
            return
        heap = member[0]
        heap.count -= 1
        if not heap.count:
            del self._heaps[heap.kind][heap.lane]
            if not self._heaps[heap.kind]:
                del self._heaps[heap.kind]
        elif len(heap.items) > 2 * heap.count + 64:
            heap.items = [item for item in heap.items if self._is_queued(item)]
            heapify(heap.items)

    def first(self, kind: Kind, lanes: Iterable[Lane]) -> tuple[str, Lane] | None:
        """Returns (id, lane) of an action's next job to start, from the queues (`lanes`) that are allowed; or None."""
        best: tuple[_Item, Lane] | None = None
        for lane in lanes:
            heap = self._heaps.get(kind, {}).get(lane)
            if heap is None:
                continue
            while not self._is_queued(heap.items[0]):
                heappop(heap.items)
            if best is None or heap.items[0] < best[0]:
                best = heap.items[0], lane
        return None if best is None else (best[0][3], best[1])

    def _is_queued(self, item: _Item) -> bool:
        member = self._members.get(item[3])
        return member is not None and member[1][2] == item[2]
