"""Delivers events to projections, in order for each source (followed actor). Each event is applied exactly once.

Whenever a source changes, the projection's owner reads the offset for that source from the projection's state, and
delivers the events after it. Each turn writes the new offset together with the state (`history.offsets`), so nothing
else needs to be stored:

- An event that is delivered twice, for example by two nodes that both consider themselves the owner, is ignored.
- An event whose predecessor failed is refused. Both are retried until they succeed or an operator skips the failing
  event. An event without a value is skipped if the handler reports that it needs one.

An event takes effect when a majority has confirmed the value that contains it. Recent events are still embedded in
their source's state (the *tail*) and may be unconfirmed, so the owner asks a majority before it delivers them.

`projections.lanes` decides how many events are in flight, and `turns.mailboxes.event_pipeline` which are at the host
together.

The module is long because delivery, retries and resets share each projection's tasks and offsets.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping
from functools import partial
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import (
    EVENT_METADATA,
    NO_ARGUMENT_METADATA,
    OMITTED_METADATA,
    REBUILD_ACTION,
    SKIP_METADATA,
    TIMED_METADATA,
)
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress, address_of
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.durable.projections.adoption import UNKNOWN
from crdtmesh.runtime.durable.projections.failures import (
    CONTAINED,
    EVENT_DEFAULTS,
    RETRIED_AT_ONCE,
    Problem,
    needs_value,
)
from crdtmesh.runtime.durable.projections.gaps import (
    GAPS_MARK,
    NO_ARGUMENT,
    NOT_ACCEPTED,
    SKIPPED,
    TOO_LARGE,
    UNKNOWN_CLASS,
    Gaps,
    unknown_classes,
)
from crdtmesh.runtime.durable.projections.lag import start_of
from crdtmesh.runtime.durable.projections.lanes import Batch, Lane, Task
from crdtmesh.runtime.durable.projections.meter import LagMeter
from crdtmesh.runtime.durable.projections.scans import SourceScans
from crdtmesh.runtime.durable.projections.sources import ASK_TIMEOUT_NS, ProjectionSources
from crdtmesh.runtime.durable.projections.tracks import ProjectionSource, owner_of, state_of
from crdtmesh.runtime.durable.tasks.retry import MS_NS, decide, is_transient
from crdtmesh.runtime.effects.workflow_runner import WorkflowRunner
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import NOOP_URL, ONE_WAY_TIMEOUT_MS, CallExtra, CallFailure
from crdtmesh.runtime.model.event_window import SIZE_MAX
from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.state.history.blocks import BLOCK
from crdtmesh.runtime.state.history.events import Event
from crdtmesh.runtime.state.history.offsets import EventDelivery, offset_in, offset_key
from crdtmesh.runtime.state.history.reading import Page, events_after, tail_in
from crdtmesh.runtime.state.linearizable_registers import current, live_lineage
from crdtmesh.runtime.work_counts import Lag

_NO_QUORUM: Final = CallFailure(0, ErrorCode.TIMEOUT, Outcome.NOT_APPLIED, "no majority has reported the offset")
_UNCONFIRMED: Final = CallFailure(0, ErrorCode.UNDONE, Outcome.NOT_APPLIED, "no majority has confirmed the events yet")
_UNKNOWN_OFFSET: Final = (
    "its offset is stored under a method name that is no longer declared; state that name with "
    "@follows(..., was=...), or start again with crdtmesh actors rebuild"
)


def id_of(task: Task) -> str:
    """Returns the id (12 hexadecimal digits) by which operators retry or skip an event on which a handler fails."""
    (actor, follow), source = task
    return blake2b("\0".join((*actor, follow.action, *source)).encode(), digest_size=6).hexdigest()


class _Page(NamedTuple):
    """The next events of a followed actor that are to be delivered to a projection's handler.

    Attributes:
        before: the handler's offset: the sequence number of the last event that it has applied.
        is_sure: the projection's state alone determines the offset. Otherwise a majority has to be asked for it.
        events: (sequence number, event) pairs.
        is_settled: a majority has confirmed the events.
    """

    life: int
    before: int
    is_sure: bool
    events: list[tuple[int, Event]]
    is_settled: bool


class Projections:
    """Delivers events to the projections that this node owns.

    Args of the constructor:
        schedules: the scheduler's heap, into which followed actors are put when they may have new events.
        workflows: calls the projections.
        activations: the stateful activations, by the key of their state.
        owns: returns whether this node runs an actor's durable work.
        arm: is called when something may be due earlier.

    Attributes:
        sources: which projection follows which actors.
        gaps: the events that projections have missed.
        meter: counts the events that projections have yet to apply.
        scans: checks all sources of a projection that has started here.
    """

    def __init__(
        self,
        kernel: Kernel,
        schedules: ScheduledCalls,
        workflows: WorkflowRunner,
        *,
        instances: Instances,
        activations: Mapping[EntryKey, Activation],
        owns: Callable[[ActorAddress], bool],
        arm: Callable[[], None],
    ) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._schedules = schedules
        self._workflows = workflows
        self._activations = activations
        self._instances = instances
        self._arm = arm
        self._lanes: dict[ActorAddress, Lane] = {}
        self._in_flight_max = min(SIZE_MAX, kernel.options.mailbox_max)
        # A handler may want only the events of some actions. This records how far its unwanted events reach, as
        # (history generation, sequence number), so that they are not read again.
        self._passed: dict[Task, tuple[int, int]] = {}
        self._problems: dict[Task, Problem] = {}
        self.sources = ProjectionSources(kernel, schedules, owns, arm, self._scan)
        self.gaps = Gaps(kernel, self.sources.tracks)
        self.meter = LagMeter(kernel.replica, self.sources.tracks)
        self.scans = SourceScans(kernel, self.meter, self.sources.owns, self._check)
        self._requests = self.sources.requests
        self.sources.observers += [self.gaps.changed, self.meter.changed]
        self.sources.on_reset = self._forget

    @property
    def now_ms(self) -> int:
        """The current time on the clock that timestamps events, in Unix milliseconds."""
        return self._kernel.agreed_ms

    def due(self, key: EntryKey) -> None:
        """Handles a key that the scheduler reports as due.

        Depending on the key, delivers a followed actor's new events, rechecks the events that a projection has missed,
        or starts a projection.
        """
        if key.key.endswith(GAPS_MARK):
            self.gaps.verify(owner_of(key))
        elif SEPARATOR in key.key:
            self.sources.begin(key)
        else:
            for following in self.sources.of(key):
                self._check(Task(following, key))

    def settle(self) -> None:
        """Ends a loop iteration: sends events in place of those that hosts have answered, before these commit."""
        for actor, lane in self._lanes.items():
            self._send_ready(actor, lane)

    def _scan(self, following: ProjectionSource) -> None:
        self.scans.begin(following)
        self._arm()

    def _forget(self, actor: ActorAddress) -> None:
        """Drops what this node remembers about a projection whose state was deleted."""
        if (activation := self._activations.get(state_of(actor))) is not None:
            activation.has_lost_state = True  # another node's deletion does not pass its mailbox
        self._passed = {task: passed for task, passed in self._passed.items() if task.following.actor != actor}
        self._problems = {task: each for task, each in self._problems.items() if task.following.actor != actor}

    def _check(self, task: Task) -> None:
        """Delivers a followed actor's next events to one handler of a projection.

        Does nothing if earlier events are still in flight. The delivery is postponed if a failed event's retry is not
        due yet, or if the projection has reached its in-flight limit.
        """
        actor = task.following.actor
        lane = self._lanes.get(actor) or Lane(self._in_flight_max)
        if not self.sources.owns(task.following) or task in lane.batches:
            return
        if not lane.has_room(self._activations.get(task.following.state)):
            lane.waiting[task] = None
            return
        page = self._page(task, lane)
        problem = self._problems.get(task)
        if not page.events:
            if problem is not None and problem.reason != _UNKNOWN_OFFSET:  # e.g. the followed actor was deleted
                del self._problems[task]
            return
        if problem is not None and self._kernel.now_ns < problem.retry_ns:
            now_ns = self._kernel.now_ns
            self._schedules.schedule_after(task.source, now_ns=now_ns, after_ns=problem.retry_ns - now_ns)
            return
        self._lanes[actor] = lane
        lane.batches[task] = Batch(task, runs_alone=problem is not None and problem.is_harmful, began_at=lane.decided)
        if page.is_sure:  # the offset may leave the state before the events are dispatched, so name the ballot too
            self._confirm(task, page, self._ballot(task))
        else:
            self._read_offset(task, page.life)

    def _ballot(self, task: Task) -> int:
        """Returns the counter of the ballot that the projection holds on this node; 0 if it has none."""
        activation = self._activations.get(task.following.state)
        return 0 if activation is None else activation.claim.ballot.counter

    def _page(self, task: Task, lane: Lane) -> _Page:
        following, source = task
        life = tail_in(self._replica, source).life
        lineage = live_lineage(self._replica.written(following.state))
        lane.limit_rows(lineage.rows)
        name = following.name_of(address_of(*source[:2]))
        before, is_sure = offset_in(self._replica, following.state, lineage.places, name, life)
        owned = self.sources.owned.get(following.actor)
        adopted = 0 if before or owned is None else owned.adopted.get((name, life), 0)
        if adopted == UNKNOWN:
            self._problems[task] = Problem(_UNKNOWN_OFFSET)
        elif task in self._problems and self._problems[task].reason == _UNKNOWN_OFFSET:
            del self._problems[task]
        if before is None or adopted == UNKNOWN:  # None: the actor was recreated, and this node lacks its new history
            return _Page(life, 0, True, [], True)
        after = before or adopted or start_of(self._replica, following, source)
        is_failing = task in self._problems and self._problems[task].event is not None
        most = 1 if is_failing else lane.page_size(self._activations.get(following.state))
        if following.follow.routes:
            found = self._routed(task, life, after)
        else:
            found = events_after(self._replica, source, after, most=most)
        events = found.events[:most]
        return _Page(life, before, is_sure, events, not events or events[-1][0] <= found.settled)

    def _routed(self, task: Task, life: int, after: int) -> Page:
        """Returns the next events for a projection's handler that wants only the events of some actions."""
        passed = self._passed.get(task, (life, 0))
        after = max(after, passed[1]) if passed[0] == life else after
        found = events_after(self._replica, task.source, after, most=BLOCK)
        wanted = [each for each in found.events if task.following.follow.action_for(each[1].action)]
        if found.events and not wanted:
            # Remember that these events are unwanted, but only as far as a majority has confirmed them. A later event
            # may still be replaced by a wanted one, so it must be read again.
            place = found.events[-1][0]
            self._passed[task] = life, min(place, max(found.settled, after))
            if found.settled < place < found.last:
                # The page ends with unconfirmed events, which `_passed` cannot skip, so read all remaining events now.
                found = events_after(self._replica, task.source, place, most=found.last - place)
                wanted = [each for each in found.events if task.following.follow.action_for(each[1].action)]
            elif place < found.last:
                self._schedules.schedule_at(0, task.source)
                self._arm()
        return found._replace(events=wanted)

    # --- for operators

    def stuck(self) -> Iterator[tuple[Task, str]]:
        """Yields each (handler, followed actor) pair on this node that makes no progress, with the reason."""
        for actor, owned in list(self.sources.owned.items()):
            for following, reason in owned.ambiguous.items():
                yield Task(following, EntryKey(actor.system, following.follow.source, OPAQUE_TYPE)), reason
        for task, problem in list(self._problems.items()):
            if problem.reason and self.sources.owns(task.following):
                yield task, problem.reason

    def retry_all(self, actor: ActorAddress) -> None:
        """Ends the backoff of each event on which a projection fails."""
        for task, problem in list(self._problems.items()):
            if task.following.actor == actor:
                self._problems[task] = problem._replace(retry_ns=0)
                self._schedules.schedule_at(0, task.source)
                self._arm()

    def retry(self, name: str, *, skips: bool = False) -> bool:
        """Retries or skips the event with this id, on which a projection fails.

        Returns False if the id is unknown here, or if `skips` is set and no particular event causes the failure.
        """
        for task, problem in list(self._problems.items()):
            if id_of(task) == name and self.sources.owns(task.following) and not (skips and problem.event is None):
                self._problems[task] = problem._replace(retry_ns=0, skip_cause=SKIPPED if skips else problem.skip_cause)
                self._schedules.schedule_at(0, task.source)
                self._arm()
                return True
        return False

    def lags(self) -> list[Lag]:
        """Returns each projection's lag for each followed actor or template.

        The reason why a projection is stuck is included only if this node owns the projection.
        """
        problems = {(task.following.actor, task.following.follow.source): reason for task, reason in self.stuck()}
        return [lag._replace(problem=problems.get((lag.actor, lag.source), "")) for lag in self.meter.lags()]

    # --- requests to a majority

    def answered(self, ticket: Hashable, *, is_confirmed: bool) -> None:
        """Handles the outcome of a request to a majority. Tickets of other components are ignored."""
        self._requests.answered(ticket, is_confirmed=is_confirmed)

    def _read_offset(self, task: Task, life: int) -> None:
        """Reads a handler's offset from a majority, then delivers the next events.

        This is needed if the offset was moved from the projection's state to its own entry, whose local copy may be
        stale.
        """
        following, source = task
        ballot = self._ballot(task)
        places = live_lineage(self._replica.written(following.state)).places
        key = offset_key(following.state, places, following.name_of(address_of(*source[:2])), life)

        def go_on(is_confirmed: bool) -> None:
            page = self._page(task, self._lanes[following.actor])
            if is_confirmed and page.events:
                self._confirm(task, page, ballot)
            else:
                self._ended(task, "" if is_confirmed else _NO_QUORUM)

        ticket = self._requests.ticket(go_on)
        self._replica.read_at(key, level=MAJORITY, ticket=ticket, timeout_ns=ASK_TIMEOUT_NS, now_ns=self._kernel.now_ns)

    def _confirm(self, task: Task, page: _Page, asked_under: int) -> None:
        """Delivers events to a projection, after making sure that a majority has the write that produced them."""
        if page.is_settled:
            self._deliver(task, page, asked_under)
            return
        source = task.source
        ballot = current(self._replica.written(source))[1]
        assert ballot is not None, "events are written under ballots only"

        def has_new_ballot() -> bool:
            return current(self._replica.written(source))[1] != ballot

        def written_again(answer: CallFailure | str) -> None:
            is_on_its_way = not isinstance(answer, CallFailure) and not has_new_ballot()
            self._ended(task, _UNCONFIRMED if is_on_its_way else answer)

        def go_on(is_confirmed: bool) -> None:
            if is_confirmed:
                self._deliver(task, page, asked_under)
            elif has_new_ballot():
                self._ended(task, "")  # the followed actor has a new activation, so read its events again
            else:  # rewrite the followed actor's state, or its next activation might not find these events
                update = Update(source, (), timeout_ms=ASK_TIMEOUT_NS // MS_NS, wants_value=False)
                self._workflows.change(update, (), now_ns=self._kernel.now_ns, done=written_again)

        self._replica.acknowledge(
            self._requests.ticket(go_on),
            source,
            None,
            level=MAJORITY,
            timeout_ns=ASK_TIMEOUT_NS,
            now_ns=self._kernel.now_ns,
            ballots={source: ballot},
        )

    # --- calls

    def _deliver(self, task: Task, page: _Page, asked_under: int) -> None:
        actor = task.following.actor
        lane = self._lanes[actor]
        batch, before = lane.batches[task], page.before
        name = task.following.name_of(address_of(*task.source[:2]))
        for place, event in page.events:
            batch.unsent.append((EventDelivery(name, page.life, before, place, asked_under), event))
            before = place
        lane.add_ready(batch)
        self._send_ready(actor, lane)

    def _send_ready(self, actor: ActorAddress, lane: Lane) -> None:
        """Sends a projection as many of its confirmed events as its window allows."""
        state = state_of(actor)
        while (taken := lane.take(self._activations.get(state))) is not None:
            batch, delivery, event = taken
            lane.sent(self._workflows.turn_of(self._send(batch, delivery, event)))

    def _send(self, batch: Batch, delivery: EventDelivery, event: Event) -> int:
        """Calls a projection's handler with an event. Returns the call's number."""
        (actor, follow), source = batch.task
        problem = self._problems.get(batch.task)
        metadata = {**about(delivery.place, event), OPERATION_METADATA: delivery.operation_id}
        if event.has_timed_id:
            metadata[TIMED_METADATA] = "1"
        cause = problem.skip_cause if problem is not None and problem.event == (delivery.life, delivery.place) else ""
        cause = cause or (TOO_LARGE if OMITTED_METADATA in metadata else "")
        if cause or event.action == REBUILD_ACTION:  # the record of a rebuild is no event of the application
            metadata[SKIP_METADATA] = "1"
        if NO_ARGUMENT_METADATA in metadata:  # a gap even if the handler runs without the argument
            cause = NO_ARGUMENT
        return self._workflows.call(
            actor,
            follow.action_for(event.action),
            event.type_url or NOOP_URL,
            event.payload,
            CallExtra(metadata, address_of(*source[:2])),
            now_ns=self._kernel.now_ns,
            done=partial(self._answered, batch, delivery, event, cause),
            timeout_ms=ONE_WAY_TIMEOUT_MS,
        )

    def _answered(
        self, batch: Batch, delivery: EventDelivery, event: Event, gap_cause: str, answer: CallFailure | str
    ) -> None:
        """Handles the outcome of delivering one event to a projection."""
        task, life, place = batch.task, delivery.life, delivery.place
        lane = self._lanes[task.following.actor]
        lane.answered(batch)
        if not (isinstance(answer, CallFailure) and is_transient(answer)):
            lane.decided += 1
        if not isinstance(answer, CallFailure):
            batch.has_progressed = True
            self.gaps.applied(task.following, task.source, life, place, place)
            if gap_cause:
                self.gaps.add(task.following, task.source, life, (place, place, 1), gap_cause)
            else:
                batch.applied.setdefault(event.name, []).append(place)
        elif batch.failure is None or place < batch.failure_place:
            batch.failure, batch.failure_place = answer, place
            batch.failed = None if is_transient(answer) else (life, place)
            batch.needs_value = needs_value(task, event, answer)
        if batch.unsent and (batch.failure is not None or not self.sources.owns(task.following)):
            lane.drop_unsent(batch)
        if batch.unanswered or batch.unsent:
            self._advance(task.following.actor, lane)
        else:
            self._record_unknown(task, life, batch.applied)
            self._ended(task, batch.failure or "")

    def _record_unknown(self, task: Task, life: int, applied: Mapping[str, list[int]]) -> None:
        """Records the events as missed that the handler has ignored because no host knows their class."""
        actor, follow = task.following
        if (owned := self.sources.owned.get(actor)) is None:
            return
        of_source = self._instances.event_names(ActorAddress(actor.system, follow.source))
        for name in sorted(unknown_classes(set(applied), owned.definition, follow.action, of_source)):
            span = min(applied[name]), max(applied[name]), len(applied[name])
            self.gaps.add(task.following, task.source, life, span, UNKNOWN_CLASS.format(name=name))

    def _ended(self, task: Task, answer: CallFailure | str) -> None:
        """Ends the delivery of a batch of events, schedules a retry if it failed, and starts waiting deliveries."""
        actor = task.following.actor
        lane = self._lanes[actor]
        batch = lane.batches.pop(task)
        if not isinstance(answer, CallFailure):
            self._problems.pop(task, None)
            lane.waiting[task] = None
        elif batch.needs_value and not self._is_skipped(task, batch.failed):
            self._problems[task] = Problem(NOT_ACCEPTED, batch.failed, skip_cause=NOT_ACCEPTED)
            lane.waiting[task] = None
        elif answer.code in RETRIED_AT_ONCE and (batch.has_progressed or task not in self._problems):
            self._problems[task] = Problem("")
            lane.waiting[task] = None
        elif answer is batch.failure and answer.code is ErrorCode.UNDONE and lane.decided > batch.began_at:
            lane.waiting[task] = None  # another source's event may be the cause, and that one backs off
        else:
            self._retry_later(task, answer, batch.failed)
        self._advance(actor, lane)

    def _advance(self, actor: ActorAddress, lane: Lane) -> None:
        """Sends a projection further events, and begins the batches that have waited for room."""
        self._send_ready(actor, lane)
        while lane.waiting and lane.has_room(self._activations.get(state_of(actor))):
            waiting, _ = lane.waiting.popitem(last=False)
            self._check(waiting)
        if not (lane.batches or lane.waiting):
            self._lanes.pop(actor, None)

    def _is_skipped(self, task: Task, event: tuple[int, int] | None) -> bool:
        problem = self._problems.get(task)
        return problem is not None and problem.event == event and bool(problem.skip_cause)

    def _retry_later(self, task: Task, failure: CallFailure, failed: tuple[int, int] | None) -> None:
        (actor, follow), source = task
        before, owned = self._problems.get(task, Problem("")), self.sources.owned.get(actor)
        is_same = failed is None or failed == before.event
        attempts = before.attempts if is_same else 0
        if failure.code not in RETRIED_AT_ONCE and before.reason != failure.message:
            self._kernel.emit(OneWayCallFailed(actor, follow.action, failure, {}, attempts + 1))
        declared = None if owned is None else owned.definition.retry_policy(follow.action)
        retry = decide(EVENT_DEFAULTS, declared, failure, attempts=attempts, age_ms=0, name=id_of(task))
        delay_ns = (declared or EVENT_DEFAULTS.policy).max_backoff_ms * MS_NS if retry is None else retry.delay_ns
        skip_cause = before.skip_cause if is_same else ""
        if skip_cause and not before.retry_ns:  # the skip was requested during this attempt
            delay_ns = 0
        event = before.event if skip_cause else failed
        retry_ns = self._kernel.now_ns + delay_ns
        is_harmful = before.is_harmful if failed is None else failure.code not in CONTAINED
        self._problems[task] = Problem(failure.message, event, attempts + 1, retry_ns, skip_cause, is_harmful)
        self._schedules.schedule_after(source, now_ns=self._kernel.now_ns, after_ns=delay_ns)
        self._arm()


def about(place: int, event: Event) -> dict[str, str]:
    """Returns the metadata of the call that delivers an event."""
    facts = {"place": str(place), "at": str(event.at_ms), "name": event.name, "action": event.action}
    facts["caller"] = event.caller_name
    return {**event.metadata, **{f"{EVENT_METADATA}.{label}": text for label, text in facts.items() if text}}
