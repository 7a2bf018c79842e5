"""Scheduler: makes the calls of timers and the scheduled calls of the actors that this node owns.

The module is long because the fate of a call that ended, made again or given up, is decided beside how it was made.
"""

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from crdtmesh.common.call_metadata import ANSWERED_SEPARATOR, FAILURE_METADATA, JOB_METADATA, MESSAGE_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core.base import Touched
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.durable_calls import is_block, is_given_up, is_kept_call
from crdtmesh.replication.update import Part
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.durable.call_list import CallList
from crdtmesh.runtime.durable.cron_schedules import CronSchedules, is_cron
from crdtmesh.runtime.durable.dead_letters import DeadLetters
from crdtmesh.runtime.durable.durable_messages import GAP_RECHECK_NS, DurableMessages
from crdtmesh.runtime.durable.projection_sources import is_followed
from crdtmesh.runtime.durable.projections import Projections
from crdtmesh.runtime.durable.retention import RetentionSweep, is_ageing
from crdtmesh.runtime.durable.scheduled_calls import RECHECK_NS, ScheduledCall, ScheduledCalls, call_of
from crdtmesh.runtime.durable.timer_registry import TimerRegistry
from crdtmesh.runtime.durable.timers import Timers
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import NO_PAYLOAD, NOOP_URL, ONE_WAY_TIMEOUT_MS, STATE_REPEATED, CallExtra, CallFailure
from crdtmesh.runtime.messaging.workflow_runner import WorkflowRunner
from crdtmesh.runtime.refusals import told
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.kernel import Kernel, Need
from crdtmesh.runtime.registry.phases import TimedTask
from crdtmesh.runtime.registry.records import Activation, Turn
from crdtmesh.runtime.routing.router import Router
from crdtmesh.runtime.state.durable_calls import ANSWERS, NOTHING, CallDetails, CallKind, plain
from crdtmesh.runtime.turns.outbox_calls import OutboxCalls
from crdtmesh.runtime.turns.replies import Replies
from crdtmesh.runtime.turns.results import refusal
from gossip.timers import NEVER_NS

MS_NS: Final = 1_000_000

# Nothing was changed, and not for what the call is: another try may find what this one did not.
_RETRYABLE: Final = frozenset(
    {
        ErrorCode.NO_HOST,
        ErrorCode.UNKNOWN_ACTOR,
        ErrorCode.MAILBOX_FULL,
        ErrorCode.UNDONE,
        ErrorCode.LIMIT_REACHED,
        ErrorCode.DRAINING,
        ErrorCode.TIMEOUT,
        ErrorCode.PEER_LOST,
    }
)

# Whether a call has run is not known: its host or peer went away with it, or had others before it until its time was
# over. At least once means to make it again.
_MAY_HAVE_RUN: Final = frozenset(
    {ErrorCode.HOST_LOST, ErrorCode.PEER_LOST, ErrorCode.STORAGE_FAILED, ErrorCode.TIMEOUT}
)

# One message may do this to those behind it in the same host.
_BLOCKS_QUEUE: Final = frozenset({ErrorCode.HOST_LOST, ErrorCode.TIMEOUT})

# For so long after its time a call is tried whose action its actor's owner does not have: that one may run an older
# release of the actor, and be upgraded next. A rolling upgrade with a night in between is over by then.
UPGRADE_MS_MAX: Final = 24 * 3_600_000

# A node that has just started may not have heard yet which of the calls on its disk others have made. It waits so long
# for their word at most: they may be down.
STARTUP_GRACE_NS: Final = 5_000_000_000

# How often a call for later that may have run is made again by one node. A host that dies of the call itself would be
# killed by it for ever; one that merely restarts takes a few tries at most.
UNKNOWN_RETRIES_MAX: Final = 8

# A message that its listener rejects comes again so often, after 1, 2, 4 ... seconds: four minutes in all.
REDELIVERIES_MAX: Final = 8
SECOND_NS: Final = 1_000_000_000

# Calls for later that are made at once: of one actor, far below what its mailbox holds, and of all, far below what a
# node does. So any number may be due at the same moment, and none has to be tried again for lack of room.
IN_FLIGHT_PER_ACTOR_MAX: Final = 256
IN_FLIGHT_MAX: Final = 16_384


def reason_of(failure: CallFailure) -> str:
    """How a call failed, for people."""
    return f"{failure.code.name.lower()}: {told(failure).message}"


# Calls that were made are cleared by one event if they end so soon after each other. A node that is killed in between
# gets them again, as at any time before that event is on disk.
CLEAR_BATCH_NS: Final = 20_000_000
CLEAR_BATCH_MAX: Final = 64


class _Lane:
    """The calls for later of one actor: how many are under way, and the keys of those behind them."""

    __slots__ = ("behind", "count")

    def __init__(self) -> None:
        self.count = 0
        self.behind: deque[EntryKey] = deque()


class Scheduler:
    """Timers and schedules of one node.

    Attributes:
        due_ms: when the next call for later is due, by the wall clock, which may jump; NEVER_NS for never.
        given_up: the calls for later that nobody makes any more.
        crons: the calls that are made again and again, at the times of an expression.
        schedules: all kept calls that wait.
        list: the kept calls of all kinds, for people.
        followers: tells actors the events of those that they follow.
    """

    def __init__(
        self,
        kernel: Kernel,
        *,
        instances: Instances,
        workflows: WorkflowRunner,
        router: Router,
        replies: Replies,
        left: OutboxCalls,
        messages: DurableMessages,
        activations: Mapping[EntryKey, Activation],
    ) -> None:
        self._left = left
        self._messages = messages
        self._kernel = kernel
        self._due = kernel.timers
        run = kernel.replica.replica_id.hex()
        self.schedules = self._schedules = ScheduledCalls(kernel.replica, run, messages)
        self.given_up = DeadLetters(kernel.replica)
        self._timed = TimerRegistry(kernel.replica)
        self._timers = Timers()
        self._hosts = instances.hosts
        self._instances = instances
        self._workflows = workflows
        self._router = router
        self._replies = replies
        self.crons = CronSchedules(
            kernel,
            self._schedules,
            workflows,
            owns=router.owns,
            is_offered=lambda actor: instances.hosts.has_host(actor) or bool(instances.remote_offers.nodes(actor)),
        )
        self.followers = Projections(
            kernel, self._schedules, workflows, activations=activations, owns=self._is_at_work_for, arm=self._arm
        )
        self._ageing = RetentionSweep(kernel, self._schedules, workflows, self._is_at_work_for)
        # The latest call of each timer.
        self._beats: dict[tuple[ActorAddress, str], int] = {}
        # Actors of hosts of this node whose schedules need no activation. A dict for its order.
        self._with_crons: dict[ActorAddress, None] = {}
        # Calls for later that are being made, or are about to.
        self._making: set[EntryKey] = set()
        self._making_count = 0
        self._made_calls: list[ScheduledCall] = []
        self._settle_ns = 0
        self._settled_ns = kernel.now_ns + STARTUP_GRACE_NS
        # Calls from the disk that were due before a host was there: a node starts before its hosts do.
        self._early: set[EntryKey] = set()
        self._abreast_max = min(IN_FLIGHT_PER_ACTOR_MAX, kernel.options.mailbox_max)
        self._lanes: dict[ActorAddress, _Lane] = {}
        # How often each call for later may have run.
        self._perhaps: dict[EntryKey, int] = {}
        # How the last try of each failed.
        self._failures: dict[EntryKey, str] = {}
        self.list = CallList(
            kernel,
            schedules=self.schedules,
            crons=self.crons,
            timers=self._timers,
            given_up=self.given_up,
            making=self._making,
            failures=self._failures,
            followers=self.followers,
        )
        self.due_ms = NEVER_NS
        self._arm()

    @property
    def making(self) -> set[EntryKey]:
        """The calls that this node makes now; the part that makes those of a kind adds its own."""
        return self._making

    def activated(self, definition: ActorDefinition, now_ns: int) -> None:
        """An actor was activated here: its timers run from now on."""
        self._timers.activated(definition, now_ns=now_ns)
        if definition.timers or definition.crons:
            self._timed.remember(definition.address, wall_ms=self._kernel.wall_ms)
            self._arm()

    def declared(self, definitions: Iterable[ActorDefinition]) -> None:
        """A host offers these actors."""
        for definition in definitions:
            self.followers.followings.declare(definition)
            self._ageing.declare(definition)
            if definition.crons and not definition.has_instances:
                self._with_crons[definition.address] = None
        if self._early:
            self._schedules.hurry(self._early, now_ns=self._kernel.now_ns)
            self._early = set()
        self.owners_changed()

    def owners_changed(self) -> None:
        """The nodes that offer actors have changed: timers of others may be this node's to run now."""
        self._timed.owners_changed()
        for actor in self._with_crons:
            self._timed.spawned(actor)
        self.followers.followings.owners_changed()
        self._messages.owners_changed()
        self._arm()

    def followed_changed(self, key: EntryKey) -> None:
        """A state or an entry beside it has changed; some actor may follow its events."""
        if self.followers.followings.changed(key):
            self._arm()

    def stop(self, actor: ActorAddress) -> None:
        """An actor was stopped or deleted: its timers end, wherever they run, until it is activated again."""
        self._timed.forget(actor, wall_ms=self._kernel.wall_ms)
        self.crons.end(actor)

    def end(self, actor: ActorAddress) -> None:
        """The timers of an actor end here."""
        self._timers.stop(actor)
        for beat in [beat for beat in self._beats if beat[0] == actor]:
            del self._beats[beat]

    def changed(self, key: EntryKey) -> None:
        """An entry of the system `_mesh` changed."""
        self._schedules.changed(key, wall_ms=self._kernel.wall_ms)
        ended = self._timed.changed(key)
        if ended is not None:
            self.end(ended)
        if (spawned := self._instances.remembered(key)) is not None:
            self._timed.spawned(spawned)
        self._arm()

    def beside_changed(self, key: EntryKey, touched: Touched) -> bool:
        """An entry beside a state has changed; True if it holds a kept call, which no other part asks about."""
        if is_given_up(key):
            self.given_up.changed(key)
            return True
        if is_kept_call(key):
            self._kernel.replica.note_kept_calls()
            if self._schedules.kept(key, wall_ms=self._kernel.wall_ms):
                self._arm()
            return True
        if is_block(key):
            self._kernel.replica.note_kept_calls()
            self._messages.changed(key, touched)
            self._arm()
            return True
        if is_cron(key):
            self.crons.changed(key)
            self._arm()
        return False

    def schedule(self, turn: Turn, now_ns: int) -> None:
        """Keeps a call for later, and tells its caller so; one whose time is past is made as soon as it is kept."""
        _, actor, action, type_url, payload, _, extra = turn.call
        assert extra is not None
        metadata = dict(extra.metadata)
        if self._left.takes_ids(actor):
            metadata.setdefault(OPERATION_METADATA, self._left.turn_name(turn))
        try:
            about = CallDetails(by=extra.by) if self._kernel.keeps_work else NOTHING
            call = plain(actor, action, type_url, payload, metadata, extra.caller, about)
            self._schedules.add(extra.scheduled_ms, call, wall_ms=self._kernel.wall_ms)
        except (CrdtError, ReplicationError) as error:
            code, words = refusal(error)
            self._replies.fail(turn, code, Outcome.NOT_APPLIED, words)
            return
        turn.has_written = True
        self._replies.hold(turn, NO_PAYLOAD, b"")

    def tick(self, *, now_ns: int) -> None:
        """Makes the calls that are due."""
        if self._router.is_draining:
            return
        self._take_over()
        is_behind = self._is_behind
        for actor, action in self._timers.due(now_ns=now_ns):
            self._beat(actor, action)
        room = IN_FLIGHT_MAX - self._making_count
        for key in self._schedules.due(room, now_ns=now_ns, wall_ms=self._kernel.wall_ms):
            if is_cron(key):
                self.crons.due(key)
                continue
            if is_ageing(key):
                self._ageing.due(key)
                continue
            if is_followed(key):
                self.followers.due(key)
                continue
            schedule = self._schedules.find(key)
            if schedule is None or key in self._making:
                # It was made, or its entry came again, by a repair say.
                self._failures.pop(key, None)
                continue
            is_job = schedule.about.kind is CallKind.JOB
            is_ours = is_job or self._is_at_work_for(schedule.actor)
            if (is_behind and schedule.key in self._schedules.found) or not is_ours:
                if key in self._schedules.found and not self._hosts.has_host(schedule.actor):
                    self._early.add(key)
                self._put_off(key)
                continue
            if is_job:
                self._kernel.pass_on(Need.JOB, schedule, now_ns)
                continue
            self._take(schedule)
        self.crons.take()
        for message in () if is_behind else self._messages.due(room, self._is_at_work_for, now_ns=now_ns):
            self._take(call_of(message))
        self._note_next()

    def _is_at_work_for(self, actor: ActorAddress) -> bool:
        """Whether this node makes the kept calls of an actor. Without a disk it could clear none, and others go on."""
        return not (self._router.is_draining or self._kernel.replica.is_read_only) and self._router.owns(actor)

    @property
    def _is_behind(self) -> bool:
        """Whether this node may not have heard yet which calls on its disk others have made."""
        return self._kernel.now_ns < self._settled_ns and not self._kernel.replica.is_reconciled

    def _put_off(self, key: EntryKey) -> None:
        """Leaves a call to another node, or to a later time."""
        if is_block(key):
            self._messages.put_back(key)
        else:
            self._schedules.again(key, now_ns=self._kernel.now_ns)

    def _take(self, schedule: ScheduledCall) -> None:
        """Makes a call now, or behind others of its actor."""
        self._making.add(schedule.key)
        lane = self._lanes.setdefault(schedule.actor, _Lane())
        if lane.count < self._abreast_max:
            self._make(schedule, lane)
        else:
            lane.behind.append(schedule.key)

    def _take_over(self) -> None:
        """Begins with the timers of actors whose owner this node has become."""
        for actor in self._timed.take_suspects():
            definition = self._hosts.definition(actor)
            if definition is None or not self._router.owns(actor):
                continue
            if definition.timers or definition.crons:
                self._timers.activated(definition, now_ns=self._kernel.now_ns)
                self._timed.remember(actor, wall_ms=self._kernel.wall_ms)
            if self._kernel.keeps_work:
                self.crons.declare(definition)

    def _beat(self, actor: ActorAddress, action: str) -> None:
        before = self._beats.get((actor, action))
        if before is not None and self._workflows.is_under_way(before):
            return
        definition = self._hosts.definition(actor)
        if not self._router.owns(actor):
            self._timers.stop(actor)
            self._beats.pop((actor, action), None)
            if definition is not None and definition.state is StateKind.MERGED:
                return  # it would run here; its owner has begun by what `timed` says
            # This call wakes the actor at its owner, whose timers go on from there.
            self._workflows.call(actor, action, NOOP_URL, b"", CallExtra({}, actor), now_ns=self._kernel.now_ns)
            return
        if definition is not None and action not in dict(definition.timers):
            self._timers.activated(definition, now_ns=self._kernel.now_ns)  # a new version has others
            return
        extra = CallExtra({}, actor)
        self._beats[actor, action] = self._workflows.call(
            actor, action, NOOP_URL, b"", extra, now_ns=self._kernel.now_ns
        )

    def _make(self, schedule: ScheduledCall, lane: _Lane) -> None:
        self._making_count += 1
        lane.count += 1
        # Where a turn has asked for a job, this call submits it.
        submitted_ms = self._kernel.wall_ms if JOB_METADATA in schedule.metadata else 0
        replied: list[bytes] = []
        number = self._workflows.call(
            schedule.actor,
            schedule.action,
            schedule.type_url,
            schedule.payload,
            CallExtra(schedule.metadata, schedule.caller, scheduled_ms=submitted_ms, is_kept=True),
            now_ns=self._kernel.now_ns,
            done=lambda answer: self._ended(schedule, lane, answer, b"".join(replied)),
            timeout_ms=self._timeout_ms(schedule),
        )
        if schedule.about.notes.get(ANSWERS):
            self._workflows.read_reply(number, replied.append)

    def _timeout_ms(self, schedule: ScheduledCall) -> int:
        options = self._kernel.options
        if schedule.about.kind is CallKind.MESSAGE:
            return ONE_WAY_TIMEOUT_MS
        return options.timeout_max_ms if schedule.about.kind is CallKind.SCHEDULE else options.timeout_unheard_ms

    def _ended(self, schedule: ScheduledCall, lane: _Lane, answer: CallFailure | str, payload: bytes) -> None:
        self._making_count -= 1
        lane.count -= 1
        if not self._made(schedule, answer, payload):
            self._making.discard(schedule.key)
        while lane.behind and lane.count < self._abreast_max and not self._router.is_draining:
            following = self._schedules.find(key := lane.behind.popleft())
            if following is not None and self._router.owns(following.actor):
                self._make(following, lane)
                continue
            self._making.discard(key)
            if following is not None:
                self._put_off(key)
        if not lane.count:
            self._lanes.pop(schedule.actor, None)
        self._arm()

    def _made(self, schedule: ScheduledCall, answer: CallFailure | str, payload: bytes) -> bool:
        """Whether a call is done: `settle` clears it, until which it is not made again."""
        if isinstance(answer, CallFailure) and self._is_due_again(schedule, answer):
            self._failures[schedule.key] = reason_of(answer)
            self._schedules.again(schedule.key, now_ns=self._kernel.now_ns, after_ns=self._pause_ns(schedule, answer))
            return False
        self._perhaps.pop(schedule.key, None)
        self._failures.pop(schedule.key, None)
        try:
            if schedule.about.notes.get(ANSWERS):
                self._answer(schedule, answer, payload)
            if isinstance(answer, CallFailure):
                self.give_up(schedule, answer)
                return False
        except ReplicationError:
            # Read-only: the actor's next owner makes the call again, as at-least-once allows.
            return False
        if not self._made_calls:
            self._settle_ns = self._kernel.now_ns + CLEAR_BATCH_NS
        self._made_calls.append(schedule)
        return True

    def settle(self) -> None:
        """Clears the calls that have ended; they wait a moment for those that are being made, to share an event."""
        made = self._made_calls
        if not made:
            return
        is_time = len(made) >= CLEAR_BATCH_MAX or self._kernel.now_ns >= self._settle_ns
        if is_time or self._router.is_draining or not self._making_count:
            self._made_calls = []
            with suppress(ReplicationError):  # read-only, as above
                self._schedules.end(made, wall_ms=self._kernel.wall_ms)
            self._making.difference_update([schedule.key for schedule in made])

    def _answer(self, schedule: ScheduledCall, answer: CallFailure | str, payload: bytes) -> None:
        """Keeps the call that tells a publisher the answer of a listener.

        It is kept before its message ends: twice, if the node stops in between, under one operation id.

        Raises:
            ReplicationError: nothing was changed.
        """
        assert schedule.caller is not None
        metadata = {OPERATION_METADATA: f"{schedule.metadata[OPERATION_METADATA]}-answer"}
        action, _, message = str(schedule.about.notes[ANSWERS]).partition(ANSWERED_SEPARATOR)
        if message:
            metadata[MESSAGE_METADATA] = message
        if isinstance(answer, CallFailure):
            metadata[FAILURE_METADATA] = reason_of(answer)
        type_url = NO_PAYLOAD if isinstance(answer, CallFailure) or answer == STATE_REPEATED else answer
        call = plain(schedule.caller, action, type_url, payload, metadata, schedule.actor)
        self._schedules.add(self._kernel.wall_ms, call, wall_ms=self._kernel.wall_ms)

    def give_up(self, schedule: ScheduledCall, failure: CallFailure, others: Sequence[Part] = ()) -> None:
        """Gives up a kept call of any kind: no node makes it any more; see `DeadLetters.add`.

        Raises:
            ReplicationError: it will be made again.
        """
        self._kernel.emit(OneWayCallFailed(schedule.actor, schedule.action, failure))
        self.given_up.add(schedule, reason_of(failure), others, wall_ms=self._kernel.wall_ms)

    def _pause_ns(self, schedule: ScheduledCall, failure: CallFailure) -> int:
        """After which time a call is made again."""
        if schedule.about.kind is not CallKind.MESSAGE:
            return RECHECK_NS
        if failure.code is ErrorCode.NO_HOST:
            return GAP_RECHECK_NS
        tries = self._perhaps.get(schedule.key, 0)
        return SECOND_NS << tries - 1 if tries else RECHECK_NS

    def _is_due_again(self, schedule: ScheduledCall, failure: CallFailure) -> bool:
        """Whether a call has to be made once more, by the node that owns the actor at that time."""
        if failure.code is ErrorCode.UNKNOWN_ACTION:
            return self._kernel.wall_ms < schedule.at_ms + UPGRADE_MS_MAX
        if failure.outcome is Outcome.NOT_APPLIED and failure.code in _RETRYABLE:
            return True
        if schedule.about.kind is CallKind.MESSAGE:
            if failure.code in _BLOCKS_QUEUE and not self._messages.is_oldest(schedule.key):
                return True  # its actor was at work on another one
            self._perhaps[schedule.key] = tries = self._perhaps.get(schedule.key, 0) + 1
            return tries <= REDELIVERIES_MAX
        if failure.outcome is Outcome.NOT_APPLIED:
            return False
        if failure.code is ErrorCode.TIMEOUT and not self._router.owns(schedule.actor):
            return True  # it may have been lost on its way
        count = self._perhaps.get(schedule.key, 0) + 1
        self._perhaps[schedule.key] = count
        return failure.code in _MAY_HAVE_RUN and count <= UNKNOWN_RETRIES_MAX

    def _arm(self) -> None:
        """Sets the time of the next `tick`: a call or a timer may be due earlier than before."""
        self._note_next()
        if (next_ns := self.next_ns()) is not None:
            self._due.arm_by(TimedTask.SCHEDULE, next_ns)

    def _note_next(self) -> None:
        at_ms = self._schedules.next_ms() if self._making_count < IN_FLIGHT_MAX else None
        self.due_ms = NEVER_NS if at_ms is None or self._router.is_draining else at_ms

    def next_ns(self) -> int | None:
        """When `tick` is wanted; may be early."""
        if self._router.is_draining:
            return None
        if self._timed.has_suspects:
            return self._kernel.now_ns
        times = [self._timers.next_ns(), self._settle_ns if self._made_calls else None]
        has_room = self._making_count < IN_FLIGHT_MAX
        if has_room:
            soon_ns = self._kernel.now_ns + GAP_RECHECK_NS
            messages_ns = self._messages.next_ns()
            times += self._schedules.next_ns(), soon_ns if messages_ns and self._is_behind else messages_ns
        if has_room and (at_ms := self._schedules.next_ms()) is not None:
            times.append(self._kernel.now_ns + max(0, at_ms - self._kernel.wall_ms) * MS_NS)
        return min((time_ns for time_ns in times if time_ns is not None), default=None)
