"""Reads and writes the records of jobs (`records`), caches decoded records, and keeps the index up to date."""

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EventRun
from crdtmesh.replication.state.entry import EntryView
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.durable.jobs import records
from crdtmesh.runtime.durable.jobs.index import JobIndex
from crdtmesh.runtime.durable.jobs.records import BALLOT, FAILOVER, FINAL, GENERATION_NOTE, LEGACY, SUBMITTED, Job, Run
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCall, schedule_in
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.state.durable_calls import ASKED_NOTE

TTL_MS_DEFAULT: Final = 24 * 3_600_000
"""How long a result is stored by default. A caller that asks for it the next morning still gets it."""

_CACHED_MAX: Final = 1_024
"""The size of the cache of decoded records. A node works on fewer records than this within one commit."""

_CLEAR: Final = (Operation("clear"),)

AddDeadLetter: TypeAlias = Callable[[ScheduledCall, CallFailure, Sequence[Part]], None]
"""Replaces a call by a dead letter, and writes further parts in the same event."""


class Record(NamedTuple):
    """A decoded record.

    Attributes:
        job: the version with the highest rank. Its counters include the attempts of failovers.
        failovers: the unfinished versions that the survivor of two voters wrote in the same generation.
        versions: all versions.
        keys: all keys of the map.
        has_call: the call is stored here. It may arrive after the record, because events are not delivered in order.
    """

    job: Job
    failovers: tuple[Job, ...]
    versions: tuple[Job, ...]
    keys: tuple[str, ...]
    has_call: bool

    @property
    def shown(self) -> Job:
        """The version that clients see: a running failover version if there is one, otherwise `job`."""
        return next((each for each in self.failovers if each.run.is_running), self.job)


class _Cached(NamedTuple):
    """A cached record. It is valid while the record's entry and the call's entry are both unchanged."""

    record: Record
    view: EntryView
    version: int
    call: EntryView | None
    call_version: int


class JobStore:
    """All jobs that this node knows.

    Attributes:
        index: the index of the open jobs.
        results_bytes: the size of all stored results.
        marked_running: jobs whose record says that they run at this node.
        accepted_alone: jobs with a new id that this process has accepted without a majority and not yet started.
    """

    def __init__(self, kernel: Kernel, add_dead_letter: AddDeadLetter) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._here = kernel.placement.node
        self._add_dead_letter = add_dead_letter
        self._cache: dict[str, _Cached] = {}
        self._sizes: dict[str, int] = {}
        self.index = JobIndex()
        self.results_bytes = 0
        self.marked_running: dict[str, None] = {}
        self.accepted_alone: set[str] = set()

    # --- reading

    def load(self) -> list[str]:
        """Indexes the jobs on disk. Returns the ids of those that may need work by this node, in order of priority."""
        found: list[tuple[int, int, str]] = []
        for name in list(records.known(self._replica)):
            record = self.refresh(name)
            if record is None or (record.job.is_final and not (record.has_call or record.job.run.is_running)):
                continue
            if any(each.node == self._here for each in record.versions):
                found.append((-record.job.priority, record.job.asked_ms, name))
        self.index.sort_by_age()
        return [name for _, _, name in sorted(found)]

    def find(self, job: str) -> Record | None:
        """Returns the record of a job; None if the id is unknown or its result has expired."""
        view = self._replica.peek(records.key_of(job))
        cached = self._cache.get(job)
        if cached is not None and cached.view is view and cached.version == cached.view.version:
            call = self._replica.peek(cached.record.job.call_key)
            if call is cached.call and (call is None or call.version == cached.call_version):
                return cached.record
        self._cache.pop(job, None)
        record = None if view is None else self._decode(job, view.value())
        if view is not None and record is not None:
            if len(self._cache) >= _CACHED_MAX:
                self._cache.clear()
            call = self._replica.peek(record.job.call_key)
            self._cache[job] = _Cached(record, view, view.version, call, 0 if call is None else call.version)
        return record

    def call_of(self, job: Job) -> ScheduledCall | None:
        """Returns the call of a job; None if it was cleared or has not arrived."""
        view = self._replica.peek(job.call_key)
        return None if view is None else schedule_in(job.call_key, view.value())

    def _decode(self, name: str, value: Any) -> Record | None:
        versions = [
            self._resolve_legacy(each, value) if each.label == LEGACY else each
            for each in records.versions_in(name, value or {})
        ]
        failovers = [each for each in versions if each.label.startswith(FAILOVER) and not each.is_final]
        ranked = [each for each in versions if each not in failovers]
        if not ranked:
            return None
        if any(each.label != LEGACY for each in versions):
            self._replica.require_format(records.STORE_FORMAT)
        job = ranked[0] if len(ranked) == 1 else max(ranked, key=records.rank)
        has_call = self._replica.peek(job.call_key) is not None
        if job.is_final and has_call and job.label != LEGACY:
            job = self._reopened(job)
        failovers = [each for each in failovers if each.generation == job.generation and not job.is_final]
        for failover in failovers:
            job = _with_attempts_of(failover, job)
        return Record(job, tuple(failovers), tuple(versions), tuple(value), has_call)

    def _resolve_legacy(self, job: Job, value: Any) -> Job:
        """Decides whether a legacy job has ended.

        The job is open while its call exists, unless the call belongs to a repeated submission.
        """
        if self._replica.peek(job.call_key) is None:
            if job.ending is None:  # an older node has dropped the call; the owner stores the outcome
                return job._replace(ending=records.DROPPED, is_final=True, run=Run(is_running=True))
            return job._replace(is_final=True, run=job.run._replace(is_running=False))
        if job.ending is None:
            return job
        if any(key.startswith(SUBMITTED) for key in value):
            return job._replace(is_final=True)
        return _reset(job)._replace(run=job.run)

    def _reopened(self, job: Job) -> Job:
        """Returns the next generation of a job if its dead letter was retried, otherwise the job itself."""
        call = self.call_of(job)
        generation = 0 if call is None else records.number_in(call.about.notes, GENERATION_NOTE)
        if generation <= job.generation:
            return job
        return _reset(job)._replace(generation=generation, label=SUBMITTED + job.node, is_claimed=False, is_local=False)

    def refresh(self, job: str) -> Record | None:
        """Updates the index after a change of a job's record or call, and returns the record."""
        record = self.find(job)
        self.results_bytes -= self._sizes.pop(job, 0)
        self.marked_running.pop(job, None)
        if record is None or not record.job.is_local or record.job.attempt or record.job.is_final:
            self.accepted_alone.discard(job)
        if record is None or record.job.is_final:
            self.index.remove(job)
            answer = None if record is None else record.job.answer
            if answer is not None and answer[1]:
                self._sizes[job] = len(answer[1])
                self.results_bytes += len(answer[1])
            return record
        self.index.put(record.job, has_call=record.has_call, now_ms=self._kernel.agreed_ms)
        for each in (record.job, *record.failovers):
            if each.node == self._here and each.run.is_running and record.job.ending is None:
                self.marked_running[job] = None
        return record

    # --- writing; on a read-only node nothing is written

    def is_legacy(self, job: Job) -> bool:
        """Whether the rules of older nodes apply: no ballots, and the last write wins."""
        return job.label == LEGACY and not self._kernel.records_owners

    def create(self, job: Job, call: Operation, *, has_record: bool) -> None:
        """Stores a submission with its call, or the call alone if the record exists.

        Raises:
            CrdtError, ReplicationError: nothing was changed.
        """
        if has_record:
            self._replica.apply(Update(job.call_key, [call]), wall_ms=self._kernel.wall_ms)
            return
        operations = records.operations(job)
        if job.label == LEGACY:
            operations.append(records.legacy_target(job))
        update = Update(records.key_of(job.id), operations, beside=[(job.call_key, [call])])
        self._replica.apply(update, wall_ms=self._kernel.wall_ms)
        if job.is_local and job.is_claimed:
            self.accepted_alone.add(job.id)
        self.refresh(job.id)

    def write(self, record: Record, job: Job) -> EventRun | None:
        """Writes an open version, and removes the version that it supersedes. Returns the event, or None."""
        job, key = self._upgraded(job), records.key_of(job.id)
        superseded: Sequence[str] = ()
        if job.label != record.job.label and not job.label.startswith(FAILOVER):
            superseded = records.LEGACY_KEYS if record.job.label == LEGACY else (record.job.label,)
        operations = [*records.operations(job), *_removals(superseded)]
        # A record that is open again must lose the expiry of its earlier outcome.
        ttl_ms = None if self._replica.expires_ms(key) is None else 0
        return self._apply(job.id, Update(key, operations, ttl_ms=ttl_ms))

    def finish(self, record: Record, job: Job) -> None:
        """Makes a version's outcome final. The same event clears the job's call or turns it into a dead letter."""
        job = self._upgraded(job)._replace(is_final=True, run=job.run._replace(is_running=False, lost_count=0))
        operations = records.operations(job)
        if job.label != LEGACY:
            operations += _removals([key for key in record.keys if key != FINAL + job.label])
        key, call = records.key_of(job.id), self.call_of(job)
        for other in record.versions:
            if other.at_ms != job.at_ms and self._replica.peek(other.call_key) is not None:
                self._apply(job.id, Update(other.call_key, _CLEAR))
        failure = job.failure
        if call is None or failure is None or failure in (records.CANCELLED, records.DROPPED):
            ttl_ms = 0 if call is None else records.number_in(call.about.notes, "ttl_ms")
            beside = [] if call is None else [call.ending]
            self._apply(job.id, Update(key, operations, ttl_ms=ttl_ms or TTL_MS_DEFAULT, beside=beside))
            return
        about = call.about._replace(notes={**call.about.notes, GENERATION_NOTE: job.generation + 1})
        try:
            self._add_dead_letter(call._replace(about=about), failure, [(key, operations)])
        except ReplicationError:
            return
        self.refresh(job.id)

    def tidy(self, record: Record) -> None:
        """Cleans up after a final outcome: removes this node's repeated submission, or a call that arrived late."""
        job, own = record.job, SUBMITTED + self._here
        submission = next((each for each in record.versions if each.label == own and not each.is_final), None)
        if submission is not None:
            beside = [(submission.call_key, _CLEAR)]
            self._apply(job.id, Update(records.key_of(job.id), _removals([own]), beside=beside))
        elif job.node == self._here and job.run.is_running:
            self.finish(record, job)
        elif job.node == self._here and record.has_call:
            # The time identifies the submission: after the result has expired, the id may be used for a new job.
            call = self.call_of(job)
            if call is not None and records.number_in(call.about.notes, ASKED_NOTE) == job.asked_ms:
                self._apply(job.id, Update(call.key, _CLEAR))

    def _upgraded(self, job: Job) -> Job:
        return job._replace(label=BALLOT) if job.label == LEGACY and self._kernel.records_owners else job

    def _apply(self, job: str, update: Update) -> EventRun | None:
        try:
            event = self._replica.apply(update, wall_ms=self._kernel.wall_ms).event
        except ReplicationError:
            return None
        self.refresh(job)
        return event


def _removals(keys: Sequence[str]) -> list[Operation]:
    return [Operation("remove", (key,)) for key in keys]


def _reset(job: Job) -> Job:
    """Returns a job as it is before its first attempt."""
    return job._replace(
        run=Run(), due_ms=0, attempt=0, failures=0, crashes=0, reason="", traceback="",
        ending=None, is_final=False,
    )  # fmt: skip


def _with_attempts_of(failover: Job, job: Job) -> Job:
    """Returns the job with a failover version's counters, unless that version has made fewer attempts."""
    if failover.attempt < job.attempt:
        return job
    return job._replace(
        run=job.run._replace(lost_count=max(job.run.lost_count, failover.run.lost_count)),
        due_ms=failover.due_ms,
        attempt=failover.attempt,
        failures=max(job.failures, failover.failures),
        crashes=max(job.crashes, failover.crashes),
        reason=failover.reason,
    )
