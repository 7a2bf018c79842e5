"""Agreement on a job's owner and outcome. Each record is a linearizable register, as in CASPaxos.

The owner writes an outcome under its current ballot, and makes the outcome final when a majority has confirmed it.
Claiming a job, taking it over, and cancelling it from another node are compare-and-sets: a majority promises a higher
ballot, and the new version adopts any outcome that the voters already have. Voters then refuse the old ballot, so a job
has one outcome.

No round is needed if no other node can give the job an outcome (`_decides_alone`). If one of exactly two voters is
unreachable, the other voter (the *survivor*) cannot get a ballot. The survivor's outcome is final at once, and only an
outcome from the job's owner overrides it.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Final, NamedTuple

from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import Committed, ReadAt, TicketEvent
from crdtmesh.replication.quorum.lease.lease import LeaseState
from crdtmesh.runtime.durable.jobs import records
from crdtmesh.runtime.durable.jobs.cache import JobVersions
from crdtmesh.runtime.durable.jobs.failover import Failover
from crdtmesh.runtime.durable.jobs.records import FAILOVER, Job, Run
from crdtmesh.runtime.durable.jobs.store import JobStore
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure

ROUND_TIMEOUT_NS: Final = 5_000_000_000

RETRY_NS: Final = 200_000_000
"""The pause before a job's consensus round is retried, if the round failed or changed nothing.

It is long enough for a competing node to finish its own round.
"""

CANCEL_NS: Final = 15_000_000_000
"""How long a node keeps trying to cancel a job.

A node that has lost its majority waits for a grace period before it acts alone. This timeout is longer, so that a
cancellation still succeeds in a mesh of two voters when the other voter is unreachable.
"""

ROUNDS_MAX: Final = 128
"""The number of consensus rounds for jobs that may be in flight before this node stops requesting ballots.

Concurrent rounds share the voters' disk commits. The limit is far below a voter's own limit on open requests.
"""


class _Round(NamedTuple):
    """A request that asks the voters to confirm the job version `written`, or to promise a ballot if it is None."""

    job: str
    written: Job | None = None


class _Cancellation(NamedTuple):
    ending: CallFailure
    generation: int
    until_ns: int


class JobAgreement:
    """Runs this node's consensus rounds, which decide the owner and the outcome of each job.

    Args:
        review_after: schedules another check of a job, after a delay in nanoseconds.
    """

    def __init__(
        self, kernel: Kernel, store: JobStore, failover: Failover, review_after: Callable[[str, int], None]
    ) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._lease = kernel.lease
        self._here = kernel.placement.node
        self._store = store
        self._failover = failover
        self._review_after = review_after
        self._rounds: dict[Hashable, _Round] = {}
        self._last_ticket = 0
        # `_latest` has each job's latest consensus round, and `_queued` the jobs that wait to request a ballot.
        self._latest: dict[str, Hashable] = {}
        self._queued: OrderedDict[str, None] = OrderedDict()
        self._cancellations: dict[str, _Cancellation] = {}

    @property
    def outcomes_in_flight(self) -> int:
        """How many job outcomes wait for a majority to confirm them."""
        return sum(each.written is not None and each.written.ending is not None for each in self._rounds.values())

    # --- outcomes

    def cancel(self, job: Job, ending: CallFailure) -> None:
        """Records a request to end a job with this failure, unless it has an outcome. `settle` carries it out."""
        self._cancellations[job.id] = _Cancellation(ending, job.generation, self._kernel.now_ns + CANCEL_NS)

    def cancellation(self, job: Job) -> CallFailure | None:
        """Returns the failure with which this node is trying to end a job, or None. Drops an outdated request."""
        found = self._cancellations.get(job.id)
        if found is not None and found.generation == job.generation and self._kernel.now_ns < found.until_ns:
            return found.ending
        self._cancellations.pop(job.id, None)
        return None

    def forget(self, job: str) -> None:
        """Drops the pending cancellation and ballot request of a job that has ended."""
        self._cancellations.pop(job, None)
        self._queued.pop(job, None)

    def propose(self, record: JobVersions, job: Job) -> None:
        """Stores the outcome of an attempt that ran here; `job` is the job with its `ending` set.

        The outcome is final at once if no other node can end the job, or if the only other voter is unreachable.
        Otherwise a majority must confirm it first.
        """
        if job.label.startswith(FAILOVER) or self._decides_alone(job):
            self._store.finish(record, job)
        elif self._lease.is_survivor:
            self._store.finish(record, job._replace(label=FAILOVER + self._here))
        elif job.ballot is None:
            self._store.write(record, job)
            self.request_ballot(job.id)
        else:
            self._write_and_confirm(record, job)

    def settle(self, record: JobVersions) -> None:
        """Takes the next step to end a job that has a proposed outcome, or that this node is cancelling."""
        job = record.job
        ended = job if job.ending is not None else job._replace(ending=self.cancellation(job))
        if self._decides_alone(job):
            self._store.finish(record, ended)
        elif self._lease.is_survivor:
            self._store.finish(record, ended._replace(label=FAILOVER + self._here))
        elif job.ending is None and job.node == self._here and job.ballot is not None:
            self._write_and_confirm(record, ended)
        elif not self._failover.is_protected(job):
            self.request_ballot(job.id)

    def _decides_alone(self, job: Job) -> bool:
        """Whether this node may make a job's outcome final without asking the voters.

        It may if no other node can give the job a different outcome. A job that was accepted without a majority is
        decided alone only while there is none, so that a connected node's outcome survives its removal or its disk.
        """
        if job.node != self._here:
            return False
        ballot = job.ballot
        # The job has no ballot yet, so the same id may have been submitted at another node. Decide alone only if this
        # node accepted the job without a majority and still has none.
        if ballot is None:
            return job.is_local and self._lease.state in (LeaseState.ISOLATED, LeaseState.SURVIVOR)
        return (job.is_local and self._lease.lacks_majority) or (
            self._lease.is_indispensable and self._replica.promised(records.key_of(job.id)) <= ballot
        )

    # --- rounds

    @property
    def is_ballot_wanted(self) -> bool:
        """Whether any job waits for `start_rounds` to request a ballot for it."""
        return bool(self._queued)

    def is_in_flight(self, job: str) -> bool:
        """Whether a request to the voters about this job is in flight. Its response triggers the next step."""
        return job in self._latest

    def request_ballot(self, job: str) -> None:
        """Queues a request for a ballot, to claim, take over or end a job, unless the job has a round in flight.

        `_next_version` decides what is written under the ballot.
        """
        if job not in self._latest:
            self._queued[job] = None

    def start_rounds(self) -> None:
        """Sends the queued requests for ballots, up to `ROUNDS_MAX`. Does nothing while this node has no majority."""
        while self._queued and len(self._rounds) < ROUNDS_MAX and self._lease.is_current:
            name = self._queued.popitem(last=False)[0]
            record = self._store.find(name)
            if record is None or name in self._latest or self._next_version(record) is None:
                continue
            self._replica.prepare(
                records.key_of(name),
                above=_highest_ballot(record),
                ticket=self._begin(_Round(name)),
                timeout_ns=ROUND_TIMEOUT_NS,
                now_ns=self._kernel.now_ns,
            )

    def _next_version(self, record: JobVersions) -> Job | None:
        """Returns the job as this node would write it under a new ballot: ended, claimed or taken over.

        Returns None if this node has no reason to change the job, or is not allowed to.
        """
        job = record.job
        if job.is_final or self._failover.is_protected(job):
            return None
        ending = job.ending or self.cancellation(job)
        if ending is not None:
            return job._replace(ending=ending, is_local=False)
        if job.node == self._here:
            return None if job.is_claimed else job._replace(is_local=False)
        if not self._failover.is_orphan(job):
            return None
        if job.run.is_running and not job.is_suspect and self._failover.has_crashed(job.node):
            job = job._replace(crashes=job.crashes + 1)
        run = Run(lost_count=job.run.lost_count)  # a takeover never brings a job closer to being a dead letter
        return job._replace(node=self._here, run=run, is_claimed=False, is_local=False, is_placed=False)

    def answered(self, event: TicketEvent) -> None:
        """Handles the voters' response to a ballot request or a write. Tickets of other components are ignored."""
        done = self._rounds.pop(event.ticket, None)
        if done is None:
            return
        if self._latest.get(done.job) == event.ticket:
            del self._latest[done.job]
        record = self._store.find(done.job)
        if record is None or record.job.is_final:
            return
        if isinstance(event, ReadAt) and event.ballot is not None:
            job = self._next_version(record)
            if job is not None and event.ballot > _highest_ballot(record):
                self._write_and_confirm(record, job._replace(label=records.label_of(event.ballot)))
                return
        elif isinstance(event, Committed) and done.written is not None and self._confirmed(record, done.written):
            return
        self._review_after(done.job, RETRY_NS)

    def _confirmed(self, record: JobVersions, written: Job) -> bool:
        """Handles a majority's confirmation of `written`: makes the job's outcome final, or lets its owner start it.

        Returns False if the job has changed meanwhile, so that the write no longer matters.
        """
        job = record.job
        if written.generation != job.generation:
            return False
        if written.ending is not None:
            self._store.finish(record, written)
            return True
        if job.label != written.label or job.ending is not None:
            return False
        self._store.write(record, job._replace(is_claimed=True))
        return True

    def _write_and_confirm(self, record: JobVersions, job: Job) -> None:
        event, key = self._store.write(record, job), records.key_of(job.id)
        if event is None:
            return
        self._replica.acknowledge(
            self._begin(_Round(job.id, job)),
            key,
            event,
            level=MAJORITY,
            timeout_ns=ROUND_TIMEOUT_NS,
            now_ns=self._kernel.now_ns,
            ballots={key: job.ballot or NO_BALLOT},
        )

    def _begin(self, request: _Round) -> Hashable:
        self._last_ticket += 1
        ticket = ("job", self._last_ticket)
        self._rounds[ticket] = request
        self._latest[request.job] = ticket
        return ticket


def _highest_ballot(record: JobVersions) -> Ballot:
    return max(each.ballot or NO_BALLOT for each in record.versions)
