"""Jobs: kept calls whose answer is kept, too, and that run for as long as they take.

A caller that submits a job gets its id at once, and asks any node for its answer. The call is kept, timed and given up
as every kept call (`durable.scheduler`); here stands where a job runs, and when.

1. Each job has one *keeper*: the node that runs it, or hands it on. The first one is the node that took it.
2. The keeper gives it to a host of its own, or to the node that keeps the fewest of this kind. `limit` of an action
   bounds how many of its jobs one host has at once; the others wait, the oldest first.
3. When the keeper has gone, the others know the next keeper by the hash that places actors. So a job runs twice only
   where a cut hides a living keeper, or a node was lost with it. When they meet again, the later keeper goes on, and
   the other one's handler is cancelled. A node whose disk has failed counts as gone, and runs none: it could keep no
   answer, and would not hear which keeper follows it.
4. A job has a place of its own in its host (`Turns.hand_apart`), so other calls of its actor go on beside it, and it
   stays when the actor moves.
5. A job whose host is lost begins again, under the same id. One with which hosts are lost `HOST_LOSSES_MAX` times is
   given up, since it would end every host that there is.
"""

import sys
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.durable.jobs import records
from crdtmesh.runtime.durable.jobs.records import Job, Run
from crdtmesh.runtime.durable.jobs.store import JobStore, Kind
from crdtmesh.runtime.durable.jobs.waiters import JobWaiters
from crdtmesh.runtime.durable.retry import UPGRADE_MS_MAX
from crdtmesh.runtime.durable.scheduled_calls import RECHECK_NS, ScheduledCall
from crdtmesh.runtime.durable.scheduler import Scheduler
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallerId, CallExtra, CallFailure, HostId
from crdtmesh.runtime.refusals import with_refusal
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.phases import TimedTask
from crdtmesh.runtime.registry.records import Caller, Host, Turn
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.routing.router import Router
from crdtmesh.runtime.turns.dispatch import Turns
from crdtmesh.runtime.turns.replies import Replies
from gossip.timers import NEVER_NS

MS_NS: Final = 1_000_000

HOST_LOSSES_MAX: Final = 3
"""A host that is merely restarted, or moved, says so and counts for nothing."""

ANSWER_BYTES_MAX: Final = 1024 * 1024
"""Every node holds the answers of all jobs in memory. A film belongs into a store of files; its name is the answer."""

PROGRESS_INTERVAL_NS: Final = 1_000_000_000
"""How often the progress of a job is written down. Each time is an event on every node, and people read no faster."""

TEXT_CHARS_MAX: Final = 256

_RETRYABLE: Final = frozenset({ErrorCode.NO_HOST, ErrorCode.MAILBOX_FULL, ErrorCode.DRAINING})
"""The job has done nothing, and is not itself the cause of the failure."""

CANCELLED: Final = CallFailure(
    *(0, ErrorCode.HANDLER_ERROR, Outcome.UNKNOWN),
    with_refusal("the job was cancelled", '{"reason": "cancelled", "values": {}}'),
)


DROPPED: Final = CallFailure(0, ErrorCode.HANDLER_ERROR, Outcome.UNKNOWN, "an operator has dropped the job")


class _Running:
    """A job that a host has.

    Attributes:
        call: as it is kept.
        turn: at the host.
        run: the progress that its handler told last.
        written_ns: when its record was written.
        is_written: whether the record says all that the handler has told.
    """

    __slots__ = ("call", "host", "is_written", "run", "turn", "written_ns")

    def __init__(self, call: ScheduledCall, host: HostId, turn: Turn, run: Run, now_ns: int) -> None:
        self.call = call
        self.host = host
        self.turn = turn
        self.run = run
        self.written_ns = now_ns - PROGRESS_INTERVAL_NS  # the first step is told at once
        self.is_written = True


class Jobs:
    """The jobs that one node keeps, and its view of the others."""

    def __init__(
        self,
        kernel: Kernel,
        *,
        book: JobStore,
        instances: Instances,
        router: Router,
        routes: PeerCalls,
        turns: Turns,
        replies: Replies,
        scheduler: Scheduler,
    ) -> None:
        self._kernel = kernel
        self._here = kernel.placement.node
        self._book = book
        self._hosts = instances.hosts
        self._remote_offers = instances.remote_offers
        self._router = router
        self._routes = routes
        self._turns = turns
        self._replies = replies
        self._scheduler = scheduler
        self._schedules = scheduler.schedules
        self._followers = JobWaiters(book, replies)
        self._caller = Caller(None, None)
        self._last = 0
        # By kind, the jobs that wait here, the oldest first, and where their calls are kept.
        self._waiting: dict[Kind, dict[str, EntryKey]] = {}
        self._running: dict[str, _Running] = {}
        # Since when the keeper of a job is missed.
        self._missed: dict[str, int] = {}
        scheduler.list.runs_apart = self._is_running

    def _is_running(self, key: EntryKey) -> bool:
        """Whether a host has the job whose call is kept there, on any node."""
        job = self._book.find(records.job_in(key))
        return job is not None and job.run.is_running

    @property
    def running_count(self) -> int:
        """The number of jobs that the hosts of this node are running."""
        return len(self._running)

    def traced(self, host: HostId, tracebacks: Iterable[tuple[int, str]]) -> None:
        """Takes the tracebacks of failed jobs by turn number, just before the failures themselves."""

    # --- callers

    def find(self, job: str) -> Job | None:
        """A job as this node knows it; show it to others behind a commit."""
        return self._book.find(job)

    def follow(self, caller: CallerId, number: int, job: str, seen: str, *, timeout_ms: int) -> None:
        """Replies to a call of the edge when a job has another version than the caller has seen."""
        call = (number, ActorAddress(MESH_SYSTEM, job), "", "", b"", timeout_ms, None)
        turn = self._router.admit(self._replies.caller(caller), call, now_ns=self._kernel.now_ns)
        if turn is not None:
            self._followers.add(turn, job, seen)

    def cancel(self, job: str) -> None:
        """Ends a job, wherever it runs. One that has ended stays as it is."""
        found = self._book.find(job)
        call = None if found is None else self._schedules.find(found.call_key)
        if call is not None:
            self._book.close(call, [records.ended(CANCELLED)])

    # --- what is due

    def take(self, call: ScheduledCall, now_ns: int) -> None:
        """A job is due: it waits here for room in a host, or is another node's, and looked at again later."""
        job = self._book.find(records.job_in(call.key))
        if job is None or job.id in self._running:
            return
        run, is_ours = job.run, job.keeper == self._here
        if not is_ours and not self._inherits(job, now_ns):
            self._schedules.again(call.key, now_ns=now_ns)
            return
        if run.is_running or not is_ours:
            # Its keeper went away with it, or an earlier run of this node.
            run = Run(lost_count=run.lost_count + run.is_running)
            self._book.write(job.id, records.kept_by(self._here), records.under_way(run))
        if run.lost_count < HOST_LOSSES_MAX:
            self._wait(job.id, call)
        else:
            self._end(call, _lost(run.lost_count), run)

    def _inherits(self, job: Job, now_ns: int) -> bool:
        """Whether this node follows the keeper of a job, which has been away, or without its disk, for some time."""
        is_there = job.keeper in self._routes.reachable and job.keeper not in self._remote_offers.read_only
        if is_there or self._remote_offers.is_live(job.keeper):
            self._missed.pop(job.id, None)
            return False
        if now_ns - self._missed.setdefault(job.id, now_ns) < RECHECK_NS or not self._hosts.has_host(job.actor):
            return False
        offering = self._remote_offers.nodes(job.actor)
        if not self._kernel.placement.owns(ActorAddress(MESH_SYSTEM, job.id), offering):
            return False
        del self._missed[job.id]
        return True

    def _wait(self, job: str, call: ScheduledCall) -> None:
        self._waiting.setdefault((call.actor, call.action), {})[job] = call.key
        self._go_on((call.actor, call.action))

    # --- places

    def owners_changed(self) -> None:
        """Hosts have come, here or elsewhere: there may be room for the jobs that wait."""
        for kind in list(self._waiting):
            self._go_on(kind)

    def _go_on(self, kind: Kind) -> None:
        """Finds places for the jobs of a kind that wait here, the oldest first, as far as there is room."""
        if self._kernel.replica.is_read_only:
            return
        waiting = self._waiting.get(kind, {})
        while waiting and (place := self._place(kind, next(iter(waiting)))) is not None:
            job = next(iter(waiting))
            self._book.unplaced.discard(job)
            call = self._schedules.find(waiting.pop(job))
            if call is None:
                continue  # it was cancelled
            if isinstance(place, Host):
                self._begin(job, call, place)
            else:
                self._hand_on(job, call, place)
        if not waiting:
            self._waiting.pop(kind, None)

    def _place(self, kind: Kind, job: str) -> Host | str | None:
        """A host of this node that has room, or another node that has fewer jobs of this kind; None for neither.

        Once a job was handed on it stays where there is room: two nodes must not pass it to and fro.
        """
        if self._router.is_draining:
            return self._other(kind)[1] or None
        fewest, other = self._other(kind)
        room, host = self._room(kind)
        is_settled = host is not None and job not in self._book.unplaced
        return other if other and fewest < room and not is_settled else host

    def _room(self, kind: Kind) -> tuple[int, Host | None]:
        """The host of this node that has room for a job, if any; and below how many jobs another node is to have it."""
        actor, action = kind
        hosts = [host for host in self._hosts.equals(actor) if action in host.definition(actor).actions]
        hosts = [host for host in hosts if not host.is_finishing]
        if not hosts:
            return sys.maxsize, None
        limit = hosts[0].definition(actor).beside_max(action)
        counts = [len(host.apart.get(kind, ())) for host in hosts]
        least = min(counts)
        return min(limit, sum(counts)), hosts[counts.index(least)] if least < limit else None

    def _other(self, kind: Kind) -> tuple[int, str]:
        """Of the other nodes that offer it, the one that keeps the fewest jobs of a kind; an empty name for none."""
        nodes = self._remote_offers.nodes(kind[0])
        return min(((self._book.load(kind, node), node) for node in nodes), default=(0, ""))

    def _hand_on(self, job: str, call: ScheduledCall, node: str) -> None:
        """Makes another node the keeper of a job that waits."""
        self._book.write(job, records.kept_by(node))
        self._schedules.again(call.key, now_ns=self._kernel.now_ns)

    def _begin(self, job: str, call: ScheduledCall, host: Host) -> None:
        """Gives a job to a host."""
        now_ns = self._kernel.now_ns
        found = self._book.find(job)
        run = Run(is_running=True, lost_count=0 if found is None else found.run.lost_count)
        self._last += 1
        extra = CallExtra(call.metadata, call.caller)
        asked = (self._last, call.actor, call.action, call.type_url, call.payload, 0, extra)
        turn = self._router.admit(self._caller, asked, now_ns=now_ns)
        if turn is None:
            self._schedules.again(call.key, now_ns=now_ns)
            return
        # This node may not have heard yet that another one has followed it. A repair may take long; this push tells
        # the other one at once that the job has a later keeper.
        self._book.write(job, records.kept_by(self._here), records.under_way(run), lives_on=True)
        self._running[job] = _Running(call, host.id, turn, run, now_ns)
        self._scheduler.making.add(call.key)
        timeout_ms = records.terms_in(call.about.notes)[1]
        turn.deadline_ns = now_ns + timeout_ms * MS_NS if timeout_ms else NEVER_NS
        self._turns.hand_apart(host.definition(call.actor), host, turn, now_ns=now_ns)

    # --- progress

    def told(self, host: HostId, steps: Iterable[tuple[int, float, str]]) -> None:
        """Handlers of a host tell how far they are: number of the turn, fraction and text."""
        numbers = {running.turn.number: running for running in self._running.values() if running.host == host}
        for number, fraction, text in steps:
            running = numbers.get(number)
            if running is None or not 0 <= fraction <= 1:
                continue  # it has ended meanwhile
            running.run = running.run._replace(fraction=fraction, text=text[:TEXT_CHARS_MAX])
            running.is_written = False
            self._kernel.timers.arm_by(
                TimedTask.JOBS, max(self._kernel.now_ns, running.written_ns + PROGRESS_INTERVAL_NS)
            )

    def tick(self, *, now_ns: int) -> None:
        """Writes down the progress that handlers have told."""
        for job, running in self._running.items():
            if not running.is_written and running.written_ns + PROGRESS_INTERVAL_NS <= now_ns:
                running.is_written, running.written_ns = True, now_ns
                self._book.write(job, records.under_way(running.run))

    def next_ns(self) -> int | None:
        """When `tick` has something to do."""
        due = (
            running.written_ns + PROGRESS_INTERVAL_NS for running in self._running.values() if not running.is_written
        )
        return min(due, default=None)

    # --- ends

    def settle(self) -> None:
        """Takes the answers and failures of the jobs that hosts had."""
        if self._running and self._kernel.replica.is_read_only:
            self._let_go(list(self._running))
        out, self._caller.out = self._caller.out, None
        if out is None:
            return
        ends: list[tuple[int, CallFailure | tuple[str, bytes]]] = [(failure.id, failure) for failure in out.failures]
        ends += zip(out.ids, zip(out.type_urls, out.payloads, strict=True), strict=True)
        jobs = {running.turn.id: job for job, running in self._running.items()}
        for number, end in ends:
            if number in jobs:
                self._answered(jobs[number], end)

    def _answered(self, job: str, end: CallFailure | tuple[str, bytes]) -> None:
        running = self._taken(job)
        call, run = running.call, running.run
        if isinstance(end, CallFailure) and self._is_due_again(call, end):
            run = Run(lost_count=run.lost_count + (end.code is ErrorCode.HOST_LOST))
            if run.lost_count < HOST_LOSSES_MAX:
                self._book.write(job, records.under_way(run))
                self._schedules.again(call.key, now_ns=self._kernel.now_ns)
            else:
                self._end(call, _lost(run.lost_count), run)
        else:
            self._end(call, end, run)
        self._go_on((call.actor, call.action))

    def _taken(self, job: str) -> _Running:
        """A job whose host has it no more."""
        running = self._running.pop(job)
        self._scheduler.making.discard(running.call.key)
        return running

    def _is_due_again(self, call: ScheduledCall, failure: CallFailure) -> bool:
        """Whether a job begins again, at this host or another one."""
        if failure.code is ErrorCode.UNKNOWN_ACTION:
            return self._kernel.wall_ms < call.asked_ms + UPGRADE_MS_MAX
        return failure.code is ErrorCode.HOST_LOST or failure.code in _RETRYABLE

    def _end(self, call: ScheduledCall, end: CallFailure | tuple[str, bytes], run: Run) -> None:
        """Keeps how a job ended, and clears its call; one that failed is among the calls that were given up."""
        if not isinstance(end, CallFailure) and len(end[1]) > ANSWER_BYTES_MAX:
            words = f"it ran, and its answer of {len(end[1])} bytes exceeds {ANSWER_BYTES_MAX}, the most that is kept"
            words += "; put it into a store of files, and answer with its name"
            end = CallFailure(0, ErrorCode.LIMIT_REACHED, Outcome.UNKNOWN, words)
        told = [records.ended(end), records.under_way(run._replace(is_running=False, lost_count=0))]
        if not isinstance(end, CallFailure):
            self._book.close(call, told)
            return
        with suppress(ReplicationError):  # on a node that is read-only the call stays, for the keeper that follows it
            self._scheduler.give_up(call, end, [(records.key_of(records.job_in(call.key)), told)])

    def changed(self, key: EntryKey) -> None:
        """The record of a job has changed, or its call was kept or cleared."""
        job = records.job_in(key)
        if not job:
            return
        before = self._book.keeper(job)
        found = self._book.note(job)
        is_ours = found is not None and found.is_open and found.keeper == self._here
        if found is not None and found.is_dropped and found.keeper == self._here:
            self._book.end(job, [records.ended(DROPPED)])
        if job in self._running and not is_ours:
            self._schedules.again(self._stop(job).key, now_ns=self._kernel.now_ns)
        if found is not None:
            kind = (found.actor, found.action)
            if not is_ours and self._waiting.get(kind, {}).pop(job, None) is not None:
                self._schedules.again(found.call_key, now_ns=self._kernel.now_ns)
            self._followers.changed(job)
            if is_ours and before != self._here:
                self._came(found)
            self._go_on(kind)

    def _came(self, job: Job) -> None:
        """A job was handed on to this node. It is due, regardless of the clock here, and waits for room at most."""
        call = self._schedules.find(job.call_key)
        if call is None or self._router.is_draining or job.run.is_running:
            return
        if self._hosts.has_host(job.actor):
            self._wait(job.id, call)
        else:  # it has gone meanwhile
            self._schedules.again(call.key, now_ns=self._kernel.now_ns)

    def _stop(self, job: str) -> ScheduledCall:
        """Has the handler of a job cancelled, which is none of this host any more; gives its call."""
        running = self._taken(job)
        self._router.cancel(self._caller, (running.turn.id,))
        return running.call

    def host_leaving(self, host: HostId) -> None:
        """A host is to end, and would wait for its jobs: they begin again elsewhere."""
        self._let_go([job for job, running in self._running.items() if running.host == host])

    def drain(self) -> None:
        """This node is to end: other nodes go on with its jobs, or its own next run."""
        self._let_go(list(self._running))
        self.owners_changed()
        self._followers.drain()

    def _let_go(self, jobs: Iterable[str]) -> None:
        for job in jobs:
            run = Run(lost_count=self._running[job].run.lost_count)
            call = self._stop(job)
            self._book.write(job, records.under_way(run))
            self._wait(job, call)


def _lost(count: int) -> CallFailure:
    """The failure of a job that may itself end its hosts."""
    words = f"{count} hosts went away while they ran it, so it is not given to another one; their logs may say why"
    return CallFailure(0, ErrorCode.HOST_LOST, Outcome.UNKNOWN, words)
