"""Book of jobs: reads and writes their records, and counts the open ones by keeper."""

from collections import Counter
from collections.abc import Sequence
from typing import Final, TypeAlias

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.jobs import records
from crdtmesh.runtime.durable.jobs.records import Job
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCall
from crdtmesh.runtime.registry.kernel import Kernel

Kind: TypeAlias = tuple[ActorAddress, str]
"""Jobs that share a limit: the actor and the action."""

TTL_MS_DEFAULT: Final = 24 * 3_600_000
"""An answer is kept for so long, if its job does not say. A caller that asks for it the next morning gets it."""

_CLEAR: Final = (Operation("clear"),)


class JobStore:
    """All jobs that this node knows.

    Attributes:
        unplaced: those that came to this node first, and that it has neither begun nor handed on.
        answers_bytes: the size of the answers that are kept.
    """

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._open: dict[str, tuple[Kind, str]] = {}
        self._loads: Counter[tuple[Kind, str]] = Counter()
        self.unplaced: set[str] = set()
        self.answers_bytes = 0
        self._sizes: dict[str, int] = {}
        for job in list(records.known(self._replica)):
            self.note(job)

    def __len__(self) -> int:
        """How many wait or run."""
        return len(self._open)

    def load(self, kind: Kind, node: str) -> int:
        """How many jobs of a kind a node keeps."""
        return self._loads[kind, node]

    def keeper(self, job: str) -> str:
        """The node that keeps an open job, as was noted last; empty for other jobs."""
        return self._open[job][1] if job in self._open else ""

    def find(self, job: str) -> Job | None:
        """A job; None for one that is unknown, or over for longer than its answer is kept."""
        return records.find(self._replica, job)

    def note(self, job: str) -> Job | None:
        """The record of a job, or its call, has changed; gives the job as it is now."""
        found = self.find(job)
        before = self._open.pop(job, None)
        if before is not None:
            self._loads[before] -= 1
            if not self._loads[before]:
                del self._loads[before]
        self.answers_bytes -= self._sizes.pop(job, 0)
        if found is not None and found.answer is not None and found.answer[1]:
            self._sizes[job] = size = len(found.answer[1])
            self.answers_bytes += size
        if found is not None and found.is_open:
            self._open[job] = now = (found.actor, found.action), found.keeper
            self._loads[now] += 1
        return found

    def write(self, job: str, *told: Operation, lives_on: bool = False) -> bool:
        """Changes a record; False when this node can't write any more.

        Args:
            told: the operations on the record.
            lives_on: the record may be one that ended before, and was to be forgotten.
        """
        return self._apply(job, Update(records.key_of(job), told, ttl_ms=0 if lives_on else None))

    def open(self, job: Job, call: Operation) -> None:
        """Begins a record, with the job's call beside it.

        Raises:
            CrdtError, ReplicationError: nothing was changed.
        """
        told = [records.about(job), records.kept_by(job.keeper), records.under_way(job.run)]
        beside: list[Part] = [(job.call_key, [call])]
        self._replica.apply(Update(records.key_of(job.id), told, beside=beside), wall_ms=self._kernel.wall_ms)
        self.note(job.id)
        self.unplaced.add(job.id)

    def close(self, call: ScheduledCall, told: Sequence[Operation]) -> bool:
        """Writes down how a job ended, in the event that clears its call; False when this node can't write any more."""
        ttl_ms = records.terms_in(call.about.notes)[0]
        return self.end(records.job_in(call.key), told, ttl_ms=ttl_ms or TTL_MS_DEFAULT, beside=[(call.key, _CLEAR)])

    def end(
        self, job: str, told: Sequence[Operation], *, ttl_ms: int = TTL_MS_DEFAULT, beside: Sequence[Part] = ()
    ) -> bool:
        """Writes down how a job ended, for so long; False when this node can't write any more."""
        return self._apply(job, Update(records.key_of(job), told, ttl_ms=ttl_ms, beside=beside))

    def _apply(self, job: str, update: Update) -> bool:
        try:
            self._replica.apply(update, wall_ms=self._kernel.wall_ms)
        except ReplicationError:
            return False
        self.note(job)
        return True
