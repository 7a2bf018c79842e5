"""An operator's control of queues: pause and resume them, and find and drop their work by selector.

These are short steps, which `edge.grpc_api.durable.queues` combines. While work is dropped, all linked nodes *withhold*
it: they treat it as paused for a few seconds, and take back what their hosts have prefetched. So no task starts between
the check that it is waiting and its removal, and an interrupted drop leaves nothing paused.
"""

import enum
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, Final

from crdtmesh.common.call_metadata import JOB_DUE_METADATA
from crdtmesh.crdts.core import values
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.control.call_commands import PEER_TIMEOUT_MS
from crdtmesh.runtime.durable.control.recalls import Recalls
from crdtmesh.runtime.durable.delivery.call_index import id_of
from crdtmesh.runtime.durable.jobs.jobs import Jobs
from crdtmesh.runtime.durable.jobs.records import CANCELLED, job_in
from crdtmesh.runtime.durable.jobs.reply_actions import answer_submission
from crdtmesh.runtime.durable.messages.source import DurableMessages
from crdtmesh.runtime.durable.scheduler import Scheduler
from crdtmesh.runtime.durable.tasks.task import ScheduledCall, due_time_of
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.kernel.pauses import PAUSES_MAX, Selector
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_UNCHANGED, CallerId
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnPhase
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.routing.peer_requests import PeerRequests, Received, Request, RequestKind, Response, unconfirmed
from crdtmesh.runtime.routing.router import Router
from crdtmesh.runtime.state.durable_calls import CANCEL_COMMAND, CallKind
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.replies.site_pauses import pause_refusal
from crdtmesh.runtime.turns.writes.results import refusal

WITHHOLD_NS: Final = 5_000_000_000
"""How long work is withheld. Each batch of a drop renews it."""

_QUEUED_KINDS: Final = (CallKind.CALL, CallKind.JOB, CallKind.MESSAGE)

# The action under which these commands appear among the calls in flight.
_ACTION: Final = "\x1fqueue"


class Phase(enum.StrEnum):
    """The phase of a task that has not ended. A task that awaits a retry is `WAITING`."""

    WAITING = "waiting"
    DELAYED = "delayed"
    RUNNING = "running"


class Poll(enum.StrEnum):
    """What a node is asked about the selected work. Its response is a list of strings."""

    PAUSED = "paused"
    """Returns the actions of the pauses that the selector covers; "" stands for the whole actor."""
    RUNNING = "running"
    """Returns the ids (`id_of`) of the calls and messages that the node has handed to hosts."""
    WITHHOLD = "withhold"
    """Withholds the work, and responds like `RUNNING`."""
    RELEASE = "release"
    """Stops withholding the work."""


class QueueControl:
    """Executes the steps of an operator's commands. A step with a `caller` is answered like a call."""

    def __init__(  # noqa: PLR0913 - components by name
        self,
        kernel: Kernel,
        *,
        scheduler: Scheduler,
        jobs: Jobs,
        messages: DurableMessages,
        recalls: Recalls,
        instances: Instances,
        requests: PeerRequests,
        router: Router,
        replies: Replies,
    ) -> None:
        self._kernel = kernel
        self._scheduler = scheduler
        self._jobs = jobs
        self._messages = messages
        self._recalls = recalls
        self._instances = instances
        self._requests = requests
        self._router = router
        self._replies = replies
        self.pauses = kernel.pauses

    # --- pausing

    def set_paused(self, caller: CallerId, call_id: int, selector: Selector, is_paused: bool) -> None:
        """Pauses or resumes work. The reply is STATE_UNCHANGED if it was in that state already."""
        if (turn := self._admit(caller, call_id)) is None:
            return
        before = set(self.pauses.since_ms)
        if is_paused and selector.names not in before and len(before) >= PAUSES_MAX:
            message = f"{PAUSES_MAX} queues are paused, which is the limit; pause a template instead of its instances"
            self._replies.fail(turn, ErrorCode.LIMIT_REACHED, Outcome.NOT_APPLIED, message)
            return
        change = self.pauses.pause if is_paused else self.pauses.resume
        try:
            change(selector, now_ms=self._kernel.agreed_ms, wall_ms=self._kernel.wall_ms)
        except (CrdtError, ReplicationError) as error:
            self._replies.fail_with(turn, refusal(error))
            return
        self._apply()
        turn.has_written = True
        self._replies.hold(turn, STATE_UNCHANGED if before == set(self.pauses.since_ms) else STATE_CHANGED, b"")

    def pauses_changed(self) -> None:
        """Handles a change of the entry `PAUSES`."""
        self.pauses.load()
        self._apply()

    def _apply(self) -> None:
        self._recalls.recall(self._scheduler.dispatcher.pauses_changed())
        self._recall_site_calls()
        self._messages.pauses_changed()
        self._jobs.wake_all()
        self._kernel.timers.arm_by(TimedTask.SCHEDULE, self._kernel.now_ns)

    def _recall_site_calls(self) -> None:
        """Takes the paused calls of other meshes out of mailboxes and hosts. Complexity: O(calls in flight)."""
        placed = [turn for turn in self._kernel.live.values() if turn.activation is not None]
        self._recalls.recall([turn for turn in placed if pause_refusal(self.pauses, turn) is not None])

    # --- polls

    def poll(self, caller: CallerId, call_id: int, selector: Selector, poll: Poll, is_for_drop: bool = False) -> None:
        """Polls this node and all linked nodes. The reply is an encoded map with the response of each that gave one.

        A poll for a drop fails if a heard peer does not respond, because that peer may run the dropped work.
        """
        if (turn := self._admit(caller, call_id)) is None:
            return
        turn.phase = TurnPhase.HELD
        found: dict[str, Any] = {self._kernel.placement.node: self._respond(selector, poll)}

        def received(responses: Mapping[str, Response], late: Sequence[str] = ()) -> None:
            if late:
                message = f"{unconfirmed(late)}, so it may still run some of this work; drop it again"
                self._replies.fail(turn, ErrorCode.TIMEOUT, Outcome.UNKNOWN, message)
                return
            for node, response in responses.items():
                if response.failure is None:
                    found[node] = _strings_in(response.payload)
            self._replies.reply(turn, "", values.encode(found))

        # Only `PAUSED` needs the parent, because it is harmless to withhold or report namesakes.
        parent = [selector.parent] if selector.parent and poll is Poll.PAUSED else []
        names = [poll.value, selector.system, selector.actor, selector.action, *parent]
        request = Request(RequestKind.POLL_QUEUE, values.encode(names))
        if is_for_drop:  # a longer wait would outlast the other peers' `WITHHOLD_NS`
            self._requests.ask_heard(request, received)
        else:
            self._requests.ask_all(request, received, PEER_TIMEOUT_MS)

    def polled(self, request: Received) -> Response:
        """Responds to a peer's `POLL_QUEUE`."""
        try:
            name, system, actor, action, *parent = _strings_in(request.payload)
            poll = Poll(name)
        except ValueError:
            return Response()
        selector = Selector(system, actor, action, parent[0] if parent else "")
        return Response(values.encode([*self._respond(selector, poll)]))

    def _respond(self, selector: Selector, poll: Poll) -> list[str]:
        withheld = self.pauses.withheld
        if poll is Poll.PAUSED:
            return [each.action for each in self.pauses.covered_by(selector)]
        if poll is Poll.RELEASE:
            withheld.pop(selector, None)
            self._apply()
            return []
        if poll is Poll.WITHHOLD and len(withheld) < PAUSES_MAX:
            is_new = selector not in withheld
            withheld[selector] = self._kernel.now_ns + WITHHOLD_NS
            self._kernel.timers.arm_by(TimedTask.WITHHOLD, withheld[selector])
            if is_new:
                self._apply()
        matches = self._matcher(selector)
        return [id_of(task.key) for task in self._scheduler.dispatcher.at_hosts() if matches(task.actor, task.action)]

    def tick(self, *, now_ns: int) -> None:
        """Stops withholding the work of drops that were interrupted."""
        for selector, until_ns in list(self.pauses.withheld.items()):
            if until_ns <= now_ns:
                self._respond(selector, Poll.RELEASE)

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        return min(self.pauses.withheld.values(), default=None)

    # --- finding and dropping

    def scan(self, selector: Selector) -> Iterator[ScheduledCall | None]:
        """Yields the selected jobs, calls and messages, and None for other calls, so that each step is short.

        The runtime may run between two items. The scan ends even if new work keeps arriving.
        """
        matches = self._matcher(selector)
        for key, indexed in self._scheduler.index.scan():
            is_selected = _is_queued(indexed.kind, indexed.action) and matches(indexed.actor, indexed.action)
            yield self._scheduler.schedules.find(key) if is_selected else None
        yield from self._messages.scan(matches)

    def scan_messages(self, names: Collection[str]) -> Iterator[ScheduledCall | None]:
        """Like `scan`, for the durable messages with these ids."""
        for _ in self._messages.index.hash_ids():
            yield None
        for name in sorted(names):
            key = self._messages.with_id(name)
            yield None if key is None else self._messages.find(key)

    def targets(self, selector: Selector) -> list[ActorAddress]:
        """Returns the targets of the selected work. A template stands for its instances, except those of that name."""
        matches, index = self._matcher(selector), self._scheduler.index
        calls = [*index.totals(), *[indexed[:3] for _, indexed in index.items_of(selector.actor)]]
        found = [(actor, action) for kind, actor, action in calls if _is_queued(kind, action)]
        found += [*self._messages.index.counts(), *[each.current for each in self._messages.named(selector.actor)]]
        return [actor for actor, action in dict.fromkeys(found) if matches(actor, action)]

    def phase_of(self, task: ScheduledCall, running: Collection[str]) -> Phase | None:
        """Returns a task's phase, or None if it has ended. `running` has the responses to `Poll.RUNNING`."""
        if name := job_in(task.key):
            job = self._jobs.find(name)
            if job is None or job.ending is not None or job.call_key != task.key:
                return None
            is_running = job.run.is_running
            due_ms = 0 if job.reason else job.due_ms
        elif task.removal is not None:
            if not self._messages.is_open(task):
                return None
            is_running = id_of(task.key) in running
            due_ms = 0
        elif self._kernel.replica.peek(task.key) is None:
            return None
        else:
            is_running = id_of(task.key) in running
            due_ms = _due_ms(task)
        if is_running:
            return Phase.RUNNING
        return Phase.DELAYED if due_ms > self._kernel.agreed_ms else Phase.WAITING

    def drop(self, caller: CallerId, call_id: int, tasks: Sequence[ScheduledCall]) -> None:
        """Removes calls and messages, and starts to cancel jobs, whose outcomes `Jobs.follow` reports."""
        if (turn := self._admit(caller, call_id)) is None:
            return
        calls = [task for task in tasks if not job_in(task.key)]
        try:
            for call in calls:
                answer_submission(self._kernel, self._scheduler.schedules, call, CANCELLED)
            # A purge can exceed the limit of records, so it writes them only if an absent member may have copies.
            with self._kernel.replica.ahead():
                if self._scheduler.work.finished.absences.left_ms():
                    self._scheduler.work.finished.record_cancelled(calls)
                self._scheduler.schedules.end(calls, wall_ms=self._kernel.wall_ms)
        except ReplicationError as error:
            self._replies.fail_with(turn, refusal(error)._replace(outcome=Outcome.UNKNOWN))
            return
        for task in tasks:
            if name := job_in(task.key):
                self._jobs.cancel(name)
        turn.has_written = True
        self._replies.hold(turn, STATE_CHANGED, b"")

    def _matcher(self, selector: Selector) -> Callable[[ActorAddress, str], bool]:
        def matches(actor: ActorAddress, action: str) -> bool:
            # While no host declares an actor, `canonical` takes its name for that of an instance.
            return selector.matches(actor, action) or selector.matches(self._instances.canonical(actor), action)

        return matches

    def _admit(self, caller: CallerId, call_id: int) -> Turn | None:
        call = (call_id, ActorAddress("", _ACTION), _ACTION, "", b"", 0, None)
        return self._router.admit(self._replies.caller(caller), call, now_ns=self._kernel.now_ns)


def _is_queued(kind: CallKind, action: str) -> bool:
    return kind in _QUEUED_KINDS and action != CANCEL_COMMAND


def _due_ms(call: ScheduledCall) -> int:
    """Returns the due time of a call or, if the call submits a delayed job, of that job."""
    try:
        return int(call.metadata[JOB_DUE_METADATA])
    except KeyError, ValueError:
        return due_time_of(call.key)


def _strings_in(payload: bytes) -> list[str]:
    try:
        found = values.decode(payload)
    except CrdtError:
        return []
    return [each for each in found if isinstance(each, str)] if isinstance(found, list | tuple) else []
