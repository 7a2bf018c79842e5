"""Followers: tells actors the events of those that they follow, each source in its order, each event once.

Any change of a source makes it due (`durable.scheduled_calls`). Then the node that owns a follower looks up to
which place the follower's state has the events of this source, and calls it with those behind that place, one after the
other. The follower's turn writes the new place with the state that it leaves (`places`), so nothing else has to be
remembered:

- An event that is told twice, since two nodes took themselves for the owner, say, is left out.
- One whose predecessor failed is refused. Both are told again later, for as long as it takes.

An event counts once a majority has confirmed the value that brought it. Those that still lie in the value of their
source alone are told after that was asked.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import EVENT_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress, address_of
from crdtmesh.runtime.durable.projection_sources import ProjectionSource, ProjectionSources
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import NOOP_URL, ONE_WAY_TIMEOUT_MS, CallExtra, CallFailure
from crdtmesh.runtime.messaging.workflow_runner import WorkflowRunner
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.records import Activation
from crdtmesh.runtime.state.history.events import Event
from crdtmesh.runtime.state.history.offsets import EventDelivery, beside, place_in
from crdtmesh.runtime.state.history.reading import Page, events_after, place_before, tail_in
from crdtmesh.runtime.state.linearizable_registers import current, standing_history

# Events that are under way to one follower. It takes one after the other; so many keep it busy, far below what its
# mailbox holds.
IN_FLIGHT_PER_PROJECTION_MAX: Final = 256

ASK_TIMEOUT_NS: Final = 5_000_000_000

# The next try may do better at once: the place has changed since it was looked up, or others have filled the mailbox.
_TRANSIENT: Final = frozenset({ErrorCode.UNDONE, ErrorCode.MAILBOX_FULL})

_NO_QUORUM: Final = CallFailure(0, ErrorCode.TIMEOUT, Outcome.NOT_APPLIED, "no majority says what it has already")
_UNCONFIRMED: Final = CallFailure(0, ErrorCode.UNDONE, Outcome.NOT_APPLIED, "no majority has confirmed the events yet")


class Task(NamedTuple):
    """A follower, and the state of a source whose events it is to be told."""

    following: ProjectionSource
    source: EntryKey


def id_of(task: Task) -> str:
    """The id under which people are shown that a follower is stuck: 12 hexadecimal digits."""
    (actor, follow), source = task
    return blake2b("\0".join((*actor, follow.action, *source)).encode(), digest_size=6).hexdigest()


class _Page(NamedTuple):
    """Events of a source that come next for a follower.

    Attributes:
        before: up to which place the follower has it.
        is_sure: it says so itself; else a majority has to be asked.
        events: with their places.
        is_settled: they are the same on all nodes.
    """

    life: int
    before: int
    is_sure: bool
    events: list[tuple[int, Event]]
    is_settled: bool


class _Batch:
    """Events of one source on their way to one follower.

    Attributes:
        untold: how many it has not taken yet; 0 while a majority is asked.
        has_taken: it took one of them.
        failure: why it did not take another one.
    """

    __slots__ = ("failure", "has_taken", "untold")

    def __init__(self) -> None:
        self.untold = 0
        self.has_taken = False
        self.failure: CallFailure | None = None


class _Lane:
    """The events that are under way to one follower.

    Attributes:
        batches: by source.
        count: of their events.
        behind: sources that are looked at when it has room. A dict for its order.
    """

    __slots__ = ("batches", "behind", "count")

    def __init__(self) -> None:
        self.batches: dict[Task, _Batch] = {}
        self.count = 0
        self.behind: dict[Task, None] = {}


class Projections:
    """The followers that hosts of this node offer.

    Args of the constructor:
        schedules: has the sources that are due.
        workflows: calls the followers.
        activations: by the entry of their state.
        owns: whether an actor is this node's to call.
        arm: is told that something may be due earlier.

    Attributes:
        followings: which actor follows which source.
        problems: why a follower does not get on with a source.
    """

    def __init__(
        self,
        kernel: Kernel,
        schedules: ScheduledCalls,
        workflows: WorkflowRunner,
        *,
        activations: Mapping[EntryKey, Activation],
        owns: Callable[[ActorAddress], bool],
        arm: Callable[[], None],
    ) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._schedules = schedules
        self._workflows = workflows
        self._activations = activations
        self._arm = arm
        self._lanes: dict[ActorAddress, _Lane] = {}
        self._abreast_max = min(IN_FLIGHT_PER_PROJECTION_MAX, kernel.options.mailbox_max)
        # The callbacks to run when a majority has answered, or has not.
        self._asked: dict[Hashable, Callable[[bool], None]] = {}
        self._last = 0
        # By source, the history and the place up to which a follower wants nothing more.
        self._passed: dict[Task, tuple[int, int]] = {}
        self.followings = ProjectionSources(kernel, schedules, owns)
        self.problems: dict[Task, str] = {}

    def due(self, key: EntryKey) -> None:
        """Tells followers the events of a source that they lack."""
        if SEPARATOR in key.key:
            self.followings.begin(key)
            return
        for following in self.followings.of(key):
            self._look(Task(following, key))

    def _look(self, task: Task) -> None:
        """Tells the next events of one source to one follower, unless some are on their way."""
        actor = task.following.actor
        lane = self._lanes.get(actor) or _Lane()
        if not self.followings.owns(task.following) or task in lane.batches:
            return
        if not self._has_room(lane):
            lane.behind[task] = None
            return
        page = self._page(task)
        if not page.events:
            return
        self._lanes[actor] = lane
        lane.batches[task] = _Batch()
        if page.is_sure:
            self._confirm(task, page, 0)
        else:
            self._ask_place(task, page.life)

    def _has_room(self, lane: _Lane) -> bool:
        return lane.count + len(lane.batches) < self._abreast_max

    def _page(self, task: Task) -> _Page:
        following, source = task
        life = tail_in(self._replica, source).life
        places = standing_history(self._replica.written(following.state)).places
        name = following.name_of(address_of(*source[:2]))
        before, is_sure = place_in(self._replica, following.state, places, name, life)
        if before is None:  # this node has not heard of the new history yet
            return _Page(life, 0, True, [], True)
        after = before or self._beginning(following, source)
        if following.follow.routes:
            found = self._routed(task, life, after)
        else:
            found = events_after(self._replica, source, after, most=IN_FLIGHT_PER_PROJECTION_MAX)
        return _Page(life, before, is_sure, found.events, _is_settled(found))

    def _beginning(self, following: ProjectionSource, source: EntryKey) -> int:
        """The place behind which a follower begins that has nothing of a source."""
        since_ms = self.followings.since_ms(following)
        if since_ms is None:
            return tail_in(self._replica, source).last
        return place_before(self._replica, source, since_ms) if since_ms else 0

    def _routed(self, task: Task, life: int, after: int) -> Page:
        """The next events that a follower wants which leaves out those of some actions."""
        passed = self._passed.get(task, (life, 0))
        after = max(after, passed[1]) if passed[0] == life else after
        found = events_after(self._replica, task.source, after, most=IN_FLIGHT_PER_PROJECTION_MAX)
        wanted = [each for each in found.events if task.following.follow.action_for(each[1].action)]
        if found.events and not wanted:
            # An event that is not settled may become another one yet, so it is looked at again.
            self._passed[task] = life, min(found.events[-1][0], max(found.settled, after))
            if self._passed[task][1] > after and found.events[-1][0] < found.last:
                self._schedules.note(0, task.source)
        return found._replace(events=wanted)

    def stuck(self) -> Iterator[tuple[Task, str]]:
        """Followers of this node that do not get on with a source, and why."""
        return ((task, reason) for task, reason in self.problems.items() if self.followings.owns(task.following))

    def retry(self, name: str) -> bool:
        """Tells a follower again the events that it did not take, by `id_of`; False if no host here offers it."""
        found = next((task.source for task, _ in self.stuck() if id_of(task) == name), None)
        if found is not None:
            self._schedules.note(0, found)
            self._arm()
        return found is not None

    # --- what a majority is asked

    def answered(self, ticket: Hashable, *, is_confirmed: bool) -> None:
        """A majority has confirmed the value that a ticket stands for, or has not; tickets of others are ignored."""
        if (go_on := self._asked.pop(ticket, None)) is not None:
            go_on(is_confirmed)

    def _ticket(self, go_on: Callable[[bool], None]) -> Hashable:
        self._last += 1
        ticket = ("follow", self._last)
        self._asked[ticket] = go_on
        return ticket

    def _ask_place(self, task: Task, life: int) -> None:
        """Brings the place of a source here that lies beside the follower's state."""
        following, source = task
        activation = self._activations.get(following.state)
        ballot = 0 if activation is None else activation.claim.ballot.counter
        places = standing_history(self._replica.written(following.state)).places
        key = beside(following.state, places, following.name_of(address_of(*source[:2])), life)

        def go_on(is_confirmed: bool) -> None:
            page = self._page(task)
            if is_confirmed and page.events:
                self._confirm(task, page, ballot)
            else:
                self._ended(task, "" if is_confirmed else _NO_QUORUM)

        self._replica.read_at(
            key, level=MAJORITY, ticket=self._ticket(go_on), timeout_ns=ASK_TIMEOUT_NS, now_ns=self._kernel.now_ns
        )

    def _confirm(self, task: Task, page: _Page, asked_under: int) -> None:
        """Tells events once a majority has confirmed the value that has them."""
        if page.is_settled:
            self._tell(task, page, asked_under)
            return
        source = task.source
        ballot = current(self._replica.written(source))[1]
        assert ballot is not None, "events are written under ballots only"

        def has_gone_on() -> bool:
            return current(self._replica.written(source))[1] != ballot

        def written_again(answer: CallFailure | str) -> None:
            is_on_its_way = not isinstance(answer, CallFailure) and not has_gone_on()
            self._ended(task, _UNCONFIRMED if is_on_its_way else answer)

        def go_on(is_confirmed: bool) -> None:
            if is_confirmed:
                self._tell(task, page, asked_under)
            elif has_gone_on():
                self._ended(task, "")  # look at what the later activation has
            else:  # another activation might go on without these events, unless the value is written again
                update = Update(source, (), timeout_ms=ASK_TIMEOUT_NS // 1_000_000, wants_value=False)
                self._workflows.change(update, (), now_ns=self._kernel.now_ns, done=written_again)

        self._replica.acknowledge(
            self._ticket(go_on),
            source,
            None,
            level=MAJORITY,
            timeout_ns=ASK_TIMEOUT_NS,
            now_ns=self._kernel.now_ns,
            ballots={source: ballot},
        )

    # --- calls

    def _tell(self, task: Task, page: _Page, asked_under: int) -> None:
        (actor, follow), source = task
        lane = self._lanes[actor]
        events = page.events[: max(1, self._abreast_max - lane.count)]
        batch = lane.batches[task]
        batch.untold = len(events)
        lane.count += len(events)
        address, before = address_of(*source[:2]), page.before
        name = task.following.name_of(address)
        for place, event in events:
            told = EventDelivery(name, page.life, before, place, asked_under)
            before = place
            self._workflows.call(
                actor,
                follow.action_for(event.action),
                event.type_url or NOOP_URL,
                event.payload,
                CallExtra({OPERATION_METADATA: told.operation_id, **about(place, event)}, address),
                now_ns=self._kernel.now_ns,
                done=lambda answer: self._taken(lane, batch, task, answer),
                timeout_ms=ONE_WAY_TIMEOUT_MS,
            )

    def _taken(self, lane: _Lane, batch: _Batch, task: Task, answer: CallFailure | str) -> None:
        """A follower has taken an event, or failed to."""
        lane.count -= 1
        batch.untold -= 1
        if not isinstance(answer, CallFailure):
            batch.has_taken = True
        elif batch.failure is None or answer.code is not ErrorCode.UNDONE:
            batch.failure = answer  # those behind the one that failed are undone, and say nothing
        if not batch.untold:
            self._ended(task, batch.failure or "")

    def _ended(self, task: Task, answer: CallFailure | str) -> None:
        """Ends a batch: a follower has taken all of its events, or some have to be told again."""
        (actor, follow), source = task
        lane = self._lanes[actor]
        batch = lane.batches.pop(task)
        if not isinstance(answer, CallFailure):
            self.problems.pop(task, None)
            lane.behind[task] = None
        elif answer.code in _TRANSIENT and (batch.has_taken or task not in self.problems):
            self.problems[task] = answer.message
            lane.behind[task] = None
        else:
            if answer.code not in _TRANSIENT and self.problems.get(task) != answer.message:
                self._kernel.emit(OneWayCallFailed(actor, follow.action, answer))
            self.problems[task] = answer.message
            self._schedules.again(source, now_ns=self._kernel.now_ns)
            self._arm()
        while lane.behind and self._has_room(lane):
            following = next(iter(lane.behind))
            del lane.behind[following]
            self._look(following)
        if not (lane.batches or lane.behind):
            self._lanes.pop(actor, None)


def _is_settled(found: Page) -> bool:
    """Whether events are the same on all nodes."""
    return not found.events or found.events[-1][0] <= found.settled


def about(place: int, event: Event) -> dict[str, str]:
    """The metadata of the call that tells a follower an event."""
    told = {"place": str(place), "at": str(event.at_ms), "name": event.name, "action": event.action}
    return {f"{EVENT_METADATA}.{label}": text for label, text in {**told, "caller": event.caller}.items() if text}
