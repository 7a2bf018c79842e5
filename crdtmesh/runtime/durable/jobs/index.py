"""In-memory index of the mesh's unfinished (*open*) jobs by owner and due time, with counts for load balancing.

The counts also serve monitoring. The index is updated when a job changes, so a node does no periodic work for the jobs
of other nodes.
"""

import enum
import sys
from collections import Counter
from collections.abc import Collection, Iterator

from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.runtime.address import declared_as
from crdtmesh.runtime.durable.jobs.records import Job, Kind
from crdtmesh.runtime.state.durable_calls import CallKind
from crdtmesh.runtime.work_counts import WorkCount


class _Stage(enum.IntEnum):
    DELAYED = enum.auto()
    WAITING = enum.auto()
    RUNNING = enum.auto()


class _Group:
    """The unfinished jobs of one actor and action.

    Attributes:
        waiting: since when each due job has waited, in Unix milliseconds, in the order in which they became due.
        waiting_at: how many of those each node owns.
        loads: for each owning node, the number of its jobs that are running or ready to run.
    """

    __slots__ = ("kind", "loads", "stages", "waiting", "waiting_at")

    def __init__(self, kind: Kind) -> None:
        self.kind = kind
        self.stages: Counter[_Stage] = Counter()
        self.waiting: dict[str, int] = {}
        self.waiting_at: Counter[str] = Counter()
        self.loads: Counter[str] = Counter()


class _Entry:
    """The index entry of an unfinished job.

    `needs_slot` says whether the job counts toward its owner's load. It is False if the job could not start even on an
    idle host, for example because its argument has not arrived.
    """

    __slots__ = ("due_ms", "group", "needs_slot", "owner", "stage")

    def __init__(self, group: _Group, owner: str, stage: _Stage, due_ms: int, *, needs_slot: bool) -> None:
        self.group = group
        self.owner = owner
        self.stage = stage
        self.due_ms = due_ms
        self.needs_slot = needs_slot


class JobIndex:
    """All unfinished jobs that this node knows. An operation on one job takes amortised O(log n).

    Attributes:
        running: the ids of the jobs whose records say that a node runs them.
    """

    def __init__(self) -> None:
        self.running: dict[str, None] = {}
        self._entries: dict[str, _Entry] = {}
        self._groups: dict[Kind, _Group] = {}
        self._owned: dict[str, dict[str, None]] = {}
        self._delayed: KeyedHeap[str] = KeyedHeap()
        self._asked: KeyedHeap[str] = KeyedHeap()

    def __len__(self) -> int:
        """The number of unfinished jobs."""
        return len(self._entries)

    @property
    def owners(self) -> Collection[str]:
        """The nodes that own unfinished jobs."""
        return self._owned.keys()

    @property
    def has_due(self) -> bool:
        """Whether any job is due and not running."""
        return any(group.waiting for group in self._groups.values())

    def owned_by(self, node: str) -> Collection[str]:
        """Returns the ids of a node's unfinished jobs."""
        return self._owned.get(node, {}).keys()

    def owner(self, job: str) -> str:
        """Returns the node that owns an unfinished job; empty for other ids."""
        entry = self._entries.get(job)
        return "" if entry is None else entry.owner

    def is_delayed(self, job: str) -> bool:
        """Whether a job waits for its due time or for a retry."""
        entry = self._entries.get(job)
        return entry is not None and entry.stage is _Stage.DELAYED

    def has_waiting(self, kind: Kind, node: str) -> bool:
        """Whether a node owns a job of this actor and action that is due and not running."""
        group = self._groups.get(kind)
        return group is not None and group.waiting_at[node] > 0

    def load(self, kind: Kind, node: str) -> int:
        """Returns a node's load for one actor and action: the number of its jobs that are running or ready to run."""
        group = self._groups.get(kind)
        return 0 if group is None else group.loads[node]

    def put(self, job: Job, *, has_call: bool, now_ms: int) -> None:
        """Adds an unfinished job, or updates it."""
        before = self._entries.get(job.id)
        is_same_time = before is not None and before.due_ms == job.due_ms
        was_delayed = before is not None and before.stage is _Stage.DELAYED
        # Check the due time before `is_running`, which may be outdated. In a mesh of two voters, one voter may have
        # scheduled a retry while the unreachable owner's record still says that the job is running.
        if job.due_ms > now_ms and (was_delayed or not is_same_time):
            stage = _Stage.DELAYED
        elif job.run.is_running:
            stage = _Stage.RUNNING
        else:
            stage = _Stage.WAITING
        group = self._groups.get(job.kind) or self._groups.setdefault(job.kind, _Group(job.kind))
        # A job that is suspected of crashing hosts may have to wait even if hosts have free capacity. While it waits,
        # it does not count as load, or it would keep other jobs away from its node.
        needs_slot = has_call and job.ending is None and (job.run.is_running or not job.is_suspect)
        owner = sys.intern(job.node)
        entry = self._entries[job.id] = _Entry(group, owner, stage, job.due_ms, needs_slot=needs_slot)
        self._count(entry, 1)
        if job.run.is_running:
            self.running[job.id] = None
        else:
            self.running.pop(job.id, None)
        if job.asked_ms and self._asked.rank_of(job.id) != job.asked_ms:
            self._asked.put(job.id, job.asked_ms)
        self._owned.setdefault(owner, {})[job.id] = None
        if stage is _Stage.WAITING:
            group.waiting.setdefault(job.id, max(job.asked_ms, job.due_ms) or now_ms)
        elif stage is _Stage.DELAYED:
            self._delayed.put(job.id, job.due_ms)
        if before is not None:
            self._release(job.id, before, entry)

    def remove(self, job: str) -> None:
        """Removes a job that has ended or expired; unknown ids are ignored."""
        before = self._entries.pop(job, None)
        if before is not None:
            self._release(job, before, None)
            self._asked.remove(job)
            self.running.pop(job, None)

    def _release(self, job: str, before: _Entry, after: _Entry | None) -> None:
        """Removes a job's old entry from the counts and lookups, except where its new entry `after` still belongs."""
        group = before.group
        self._count(before, -1)
        if after is None or after.group is not group or after.stage is not _Stage.WAITING:
            group.waiting.pop(job, None)
        if before.stage is _Stage.DELAYED and (after is None or after.stage is not _Stage.DELAYED):
            self._delayed.remove(job)
        if after is None or after.owner != before.owner:
            del self._owned[before.owner][job]
            if not self._owned[before.owner]:
                del self._owned[before.owner]
        if not group.stages.total():
            del self._groups[group.kind]

    def _count(self, entry: _Entry, step: int) -> None:
        entry.group.stages[entry.stage] += step
        if entry.stage is _Stage.WAITING:
            entry.group.waiting_at[entry.owner] += step
        if entry.needs_slot and entry.stage is not _Stage.DELAYED:
            entry.group.loads[entry.owner] += step

    @property
    def next_due_ms(self) -> int | None:
        """When the next delayed job is due."""
        return self._delayed.next_due()

    @property
    def first_asked_ms(self) -> int | None:
        """When the oldest unfinished job was first due."""
        return self._asked.next_due()

    def take_due(self, now_ms: int, most: int) -> list[str]:
        """Marks delayed jobs whose time has come as waiting, and returns their ids."""
        return [job for job in self._delayed.pop_due(now_ms, most) if self.make_due(job, self._entries[job].due_ms)]

    def make_due(self, job: str, due_ms: int) -> bool:
        """Ends a job's delay, unless its due time is no longer `due_ms`. Returns True if the delay was ended."""
        entry = self._entries.get(job)
        if entry is None or entry.stage is not _Stage.DELAYED or entry.due_ms != due_ms:
            return False
        self._delayed.remove(job)
        self._count(entry, -1)
        entry.stage = _Stage.WAITING
        self._count(entry, 1)
        entry.group.waiting[job] = due_ms
        return True

    def sort_by_age(self) -> None:
        """Restores the order of the waiting jobs after they were loaded from disk. Complexity: O(n log n)."""
        for group in self._groups.values():
            group.waiting = dict(sorted(group.waiting.items(), key=lambda item: item[1]))

    def counts(self) -> Iterator[WorkCount]:
        """Yields the numbers of unfinished jobs for each pair of actor and action. Complexity: O(pairs)."""
        for (actor, action), group in self._groups.items():
            yield WorkCount(
                CallKind.JOB.value,
                declared_as(actor),
                action,
                waiting=group.stages[_Stage.WAITING],
                delayed=group.stages[_Stage.DELAYED],
                running=group.stages[_Stage.RUNNING],
                oldest_due_ms=next(iter(group.waiting.values()), 0),
            )
