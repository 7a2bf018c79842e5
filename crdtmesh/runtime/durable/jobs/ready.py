"""Queues the jobs that this node may start, by actor and action: highest priority first, then oldest first."""

import enum
from collections.abc import Collection, Iterable
from typing import Any

from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.runtime.durable.jobs.records import Job, Kind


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


class ReadyJobs:
    """The jobs that wait at this node for a host with free capacity. Insertion and removal take amortised O(log n)."""

    def __init__(self) -> None:
        # A job's rank is its negated priority, when it was first due, and a sequence number.
        self._heaps: dict[Kind, dict[Lane, KeyedHeap[str]]] = {}
        self._members: dict[str, tuple[Kind, Lane]] = {}
        self._sequence = 0

    @property
    def kinds(self) -> Iterable[Kind]:
        """The (actor, action) pairs that have queued jobs."""
        return self._heaps.keys()

    def has(self, kind: Kind) -> bool:
        """Whether any jobs of this actor and action are queued."""
        return kind in self._heaps

    def count(self, kind: Kind) -> int:
        """Returns how many jobs of this actor and action are queued."""
        return sum([len(heap) for heap in self._heaps.get(kind, {}).values()])

    def put(self, job: Job, lane: Lane) -> None:
        """Adds a job to the queue for its start condition (`lane`). If it is there already, it keeps its position."""
        kind, member = job.kind, self._members.get(job.id)
        if member is not None:
            if member[1] is lane and member[0] == kind:
                return
            self.remove(job.id)
        lanes = self._heaps.setdefault(kind, {})
        if lane not in lanes:
            lanes[lane] = KeyedHeap()
        self._sequence += 1
        lanes[lane].put(job.id, (-job.priority, job.asked_ms, self._sequence))
        self._members[job.id] = kind, lane

    def remove(self, job: str) -> None:
        """Removes a job; unknown ids are ignored."""
        member = self._members.pop(job, None)
        if member is None:
            return
        kind, lane = member
        lanes = self._heaps[kind]
        lanes[lane].remove(job)
        if not len(lanes[lane]):
            del lanes[lane]
            if not lanes:
                del self._heaps[kind]

    def first(self, kind: Kind, lanes: Collection[Lane]) -> tuple[str, Lane] | None:
        """Returns the id and queue of an action's next job, or None. Only the queues in `lanes` are considered."""
        best: tuple[Any, str, Lane] | None = None
        for lane, heap in self._heaps.get(kind, {}).items():
            first = heap.first() if lane in lanes else None
            if first is not None and (best is None or first[0] < best[0]):
                best = first[0], first[1], lane
        return None if best is None else (best[1], best[2])
