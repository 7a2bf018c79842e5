"""The Serf layer: wraps the SWIM state machine with the same interface, and adds intents, user events and queries.

Theory of operation
-------------------
A Serf cluster is a memberlist cluster whose members send additional messages inside user messages, each stamped with
one of three Lamport clocks. *Intents* distinguish a departure from a failure: a member announces its intent to leave
first, and only then does its SWIM leave message count as a departure. *User events* are delivered to every member once:
a member rebroadcasts an event when it first sees it. *Queries* spread in the same way, and each member responds
directly to the originator. Push/pull exchanges also carry the clocks, events and member statuses, so that a new member
catches up.

A message that does not belong to this layer is passed through to the application.
"""

from collections.abc import Callable, Sequence
from random import Random

from gossip.broadcasts import Ticket
from gossip.config import SwimConfig, to_ns
from gossip.errors import BroadcastTooLarge, DecodeError, GossipError, RejectReason
from gossip.identity import Endpoint, NodeName
from gossip.members import Member
from gossip.outputs import (
    Event,
    JoinFinished,
    MemberChange,
    MemberEvent,
    Outgoing,
    PacketRejected,
    ProbeFinished,
    Query,
    QueryId,
    StreamId,
    UserEvent,
    UserMessage,
    UserState,
)
from gossip.serf.clock import TIME_CLAIM_MAX, LamportClock
from gossip.serf.config import SerfConfig
from gossip.serf.coordinates import Coordinate, Vivaldi
from gossip.serf.coordinates import encode as encode_coordinate
from gossip.serf.events import Ring
from gossip.serf.intents import MemberStatuses, Status
from gossip.serf.messages import (
    EventMessage,
    Intent,
    QueryMessage,
    RelayMessage,
    ResponseMessage,
    SerfType,
    State,
    decode,
    decode_state,
    encode,
    encode_state,
)
from gossip.serf.queries import Queries, check_size
from gossip.serf.tombstones import Tombstones
from gossip.swim import Swim
from gossip.timers import Timers

_IN_MESSAGES = frozenset(SerfType) - {
    SerfType.STATE,
    SerfType.CONFLICT_RESPONSE,
    SerfType.KEY_REQUEST,
    SerfType.KEY_RESPONSE,
}
"""The types that are sent as top-level user messages. The others appear only in a push/pull, query or response."""

FOREIGN_BYTE_MIN = 0x80
"""Application messages must start with this byte or a higher one. Lower values are reserved for Serf's types."""

_JOIN_KEY = "\0serf join"
"""The queue key of this node's join announcement, so that a new announcement replaces a queued one.

The NUL keeps it apart from the keys of the application's broadcasts.
"""

_GONE = (MemberChange.DIED, MemberChange.LEFT)


class Serf:
    """One node's SWIM state machine with the Serf layer on top. No input from a peer makes a method raise.

    Args:
        swim: a newly created SWIM state machine, which must be driven only through this object.
        swim_config: the options that `swim` was created with.
        rng: the source of query ids and other random choices.
    """

    def __init__(self, swim: Swim, config: SerfConfig, *, swim_config: SwimConfig, rng: Random) -> None:
        self._swim = swim
        self._config = config
        self._rng = rng
        self._events: list[Event] = []
        self._timers: Timers[QueryId | None] = Timers()
        self._clock = LamportClock()
        self._event_clock = LamportClock()
        self._ring: Ring[tuple[str, bytes]] = Ring()
        self._extra: Callable[[], bytes] = bytes
        self._is_leaving = False
        self._has_caught_up = False
        self._leave_ticket: Ticket | None = None
        self._statuses = MemberStatuses(swim.local.name, self._clock, members_max=swim_config.members_max)
        self._queries = Queries(swim, config, swim_config, statuses=self._statuses, emit=self._events.append)
        self._vivaldi = Vivaldi(rng, members_max=swim_config.members_max)
        self._gone = Tombstones(life_ns=to_ns(swim_config.reconnect_timeout_s), members_max=swim_config.members_max)
        swim.set_state(self._state)
        swim.set_ack_payload(lambda: encode_coordinate(self._vivaldi.own))

    # --- membership queries

    @property
    def local(self) -> Member:
        """This node's own entry."""
        return self._swim.local

    @property
    def local_health(self) -> int:
        """SWIM's local health score."""
        return self._swim.local_health

    def members(self) -> list[Member]:
        """Returns this node, the running members, and those that failed or left within `reconnect_timeout_s`."""
        return self._gone.joined(self._swim.members(), local=self.local.name)

    def member(self, name: str) -> Member | None:
        """The entry of that name."""
        member = self._swim.member(name)
        is_shown = member is not None and (member.is_present or member.name == self.local.name)
        return member if is_shown else self._gone.get(NodeName(name))

    def status(self, name: str) -> Status | None:
        """The status that Serf's own tools would show of a member; None if it is not known."""
        return self._statuses.status(NodeName(name))

    @property
    def coordinate(self) -> Coordinate:
        """This node's network coordinate."""
        return self._vivaldi.own

    def rtt_s(self, name: str) -> float | None:
        """Returns the estimated round-trip time to a member, or None until an ack has delivered its coordinate."""
        other = self._vivaldi.get(NodeName(name))
        return None if other is None else self._vivaldi.own.distance_s(other)

    # --- inputs, timers and outputs

    def receive(self, datagram: bytes, source: Endpoint, *, now_ns: int) -> None:
        """Processes one received datagram."""
        self._swim.receive(datagram, source, now_ns=now_ns)
        self._handle_swim_events(now_ns)

    def accept_stream(self, source: Endpoint, *, now_ns: int) -> StreamId | None:
        """Returns a stream id for an inbound connection, or None if there are too many and it must be closed."""
        return self._swim.accept_stream(source, now_ns=now_ns)

    def receive_stream(self, stream: StreamId, data: bytes, *, now_ns: int) -> None:
        """Processes a chunk received on a stream."""
        self._swim.receive_stream(stream, data, now_ns=now_ns)
        self._handle_swim_events(now_ns)

    def close_stream(self, stream: StreamId, *, error: str | None = None, now_ns: int) -> None:
        """Reports that the peer closed a stream, or that it could not be opened."""
        self._swim.close_stream(stream, error=error, now_ns=now_ns)
        self._handle_swim_events(now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Does everything that is due at or before now."""
        self._swim.tick(now_ns=now_ns)
        self._handle_swim_events(now_ns)
        self._gone.expire(now_ns=now_ns)
        while (due := self._timers.pop_due(now_ns)) is not None:
            query = due[0]
            if query is None:
                self._leave_now(now_ns)
            else:
                self._queries.finish(query)

    def next_deadline_ns(self) -> int | None:
        """Returns the time at which `tick` must be called next."""
        deadlines = [due for due in (self._swim.next_deadline_ns(), self._timers.next_due_ns()) if due is not None]
        return min(deadlines, default=None)

    def take_outgoing(self) -> list[Outgoing]:
        """Returns and clears the pending requests for I/O, in order."""
        return self._swim.take_outgoing()

    def take_events(self) -> list[Event]:
        """Events since the last call, in order."""
        events = self._events[:]
        self._events.clear()
        return events

    # --- commands

    def join(self, endpoints: Sequence[Endpoint], *, now_ns: int) -> None:
        """Contacts nodes of the cluster, and emits a `JoinFinished` for each."""
        self._swim.join(endpoints, now_ns=now_ns)
        self._handle_swim_events(now_ns)

    def leave(self, *, now_ns: int) -> None:
        """Leaves gracefully: gossips a leave intent, then SWIM's leave message, and then emits `LeaveFinished`."""
        if self._is_leaving:
            return
        # Set before sending, because an echo of our own leave intent would otherwise be refuted.
        self._is_leaving = True
        intent = Intent(True, self._clock.increment(), self.local.name)
        self._statuses.set_own(Status.LEAVING, intent.time)
        if any(member.is_present and member.name != self.local.name for member in self.members()):
            self._leave_ticket = self._swim.broadcast(encode(intent), now_ns=now_ns)
            self._timers.arm(None, now_ns + to_ns(self._config.leave_timeout_s))
        else:
            self._leave_now(now_ns)

    def remove(self, name: str, *, now_ns: int) -> None:
        """Removes a failed or departed member everywhere, so that no node lists it or tries to reconnect to it.

        A member that is still alive refutes this. Serf calls the operation a force-leave with pruning.
        """
        intent = Intent(True, self._clock.increment(), NodeName(name), is_prune=True)
        self._on_intent(intent, now_ns)
        self._swim.broadcast(encode(intent), now_ns=now_ns)

    def set_meta(self, meta: bytes, *, now_ns: int) -> None:
        """Announces new metadata; see `Swim.set_meta`."""
        self._swim.set_meta(meta, now_ns=now_ns)
        self._handle_swim_events(now_ns)

    def announce_anew(self, *, now_ns: int) -> None:
        """Announces this node once more; see `Swim.announce_anew`."""
        self._swim.announce_anew(now_ns=now_ns)
        self._handle_swim_events(now_ns)

    def announce_to_all(self, *, now_ns: int) -> None:
        """Sends this node's entry to each member; see `Swim.announce_to_all`."""
        self._swim.announce_to_all(now_ns=now_ns)

    def move(self, endpoint: Endpoint, *, now_ns: int) -> None:
        """Announces another address; see `Swim.move`."""
        self._swim.move(endpoint, now_ns=now_ns)
        self._handle_swim_events(now_ns)

    def set_state(self, state: Callable[[], bytes]) -> None:
        """Sets the application state that is sent with each push/pull. HashiCorp's Serf agents ignore it."""
        self._extra = state

    def broadcast(self, payload: bytes, *, key: str | None = None, now_ns: int) -> Ticket:
        """Broadcasts an application message. Serf agents do not forward it, and log a warning for each.

        Raises:
            BroadcastTooLarge: it can never fit a packet; nothing was queued.
            GossipError: it is empty, or its first byte belongs to the Serf layer; nothing was queued.
        """
        if not payload or payload[0] < FOREIGN_BYTE_MIN:
            raise GossipError(f"in a Serf cluster a message of the application begins with {FOREIGN_BYTE_MIN} or more")
        return self._swim.broadcast(payload, key=key, now_ns=now_ns)

    def user_event(self, name: str, payload: bytes, *, can_coalesce: bool, now_ns: int) -> None:
        """Broadcasts a user event to all members, including this node.

        Raises:
            BroadcastTooLarge: it is above the limit; nothing was sent.
        """
        message = EventMessage(self._event_clock.time, name, payload, can_coalesce)
        data = encode(message)
        check_size("event", data, min(self._config.event_size_bytes_max, self._swim.payload_size_bytes_max))
        self._event_clock.increment()
        self._ring.add(message.time, (name, payload), clock=self._event_clock.time)
        self._events.append(UserEvent(name, payload, message.time, can_coalesce))
        self._swim.broadcast(data, now_ns=now_ns)

    def query(
        self, name: str, payload: bytes, *, filters: tuple[bytes, ...] = (), timeout_ns: int | None = None, now_ns: int
    ) -> QueryId:
        """Sends a query to all other members. Emits a `QueryResponse` for each response, then `QueryFinished`.

        Raises:
            BroadcastTooLarge: it is above the limit; nothing was sent.
            GossipError: too many queries are in flight; nothing was sent.
        """
        timeout_ns = self._queries.default_timeout_ns() if timeout_ns is None else timeout_ns
        number = self._rng.getrandbits(31)
        query, data = self._queries.ask(name, payload, number=number, items=filters, timeout_ns=timeout_ns)
        self._timers.arm(query, now_ns + timeout_ns)
        self._swim.broadcast(data, now_ns=now_ns)
        return query

    def finish_query(self, query: QueryId) -> None:
        """Ends a query before its timeout."""
        self._timers.cancel(query)
        self._queries.finish(query)

    def respond(self, query: Query, payload: bytes, *, now_ns: int) -> bool:
        """Responds to a query. Returns False if its deadline has passed.

        Raises:
            BroadcastTooLarge: the response exceeds the size limit; nothing was sent.
        """
        return self._queries.respond(query, payload, now_ns=now_ns)

    # --- events from SWIM

    def _handle_swim_events(self, now_ns: int) -> None:
        """Handles SWIM's events until none are left. Handling an event may produce more."""
        while events := self._swim.take_events():
            for event in events:
                self._on_event(event, now_ns)
        if self._leave_ticket is not None and not self._swim.is_queued(self._leave_ticket):
            self._leave_now(now_ns)

    def _leave_now(self, now_ns: int) -> None:
        self._leave_ticket = None
        self._timers.cancel(None)
        self._swim.leave(now_ns=now_ns)
        self._events += self._swim.take_events()

    def _on_event(self, event: Event, now_ns: int) -> None:
        match event:
            case UserMessage(payload) if payload and payload[0] in _IN_MESSAGES:
                self._on_message(payload, now_ns)
                return
            case UserState(payload, is_join):
                self._on_state(payload, now_ns, is_join=is_join)
                return
            case MemberEvent(MemberChange.JOINED, member, _):
                self._statuses.on_present(member.name, now_ns=now_ns)
                self._gone.remove(member.name)
            case MemberEvent(change, member, _) if change in _GONE:
                self._statuses.on_gone(member.name)
                self._gone.add(member)
                self._vivaldi.forget(member.name)
            case ProbeFinished(target, _, duration_ns, payload) if payload:
                self._on_coordinate(target, payload, duration_ns)
            case JoinFinished(_, None) if not self._is_leaving:
                self._announce_join(now_ns)
            case _:
                pass
        self._events.append(event)

    def _on_message(self, data: bytes, now_ns: int) -> None:
        try:
            message = decode(data)
        except DecodeError as error:
            self._events.append(PacketRejected(error.reason, None, str(error)))
            return
        if not isinstance(message, RelayMessage | ResponseMessage) and not self._has_plausible_time(message):
            return
        match message:
            case Intent():
                is_news = self._on_intent(message, now_ns)
            case EventMessage():
                is_news = self._on_user_event(message)
            case QueryMessage():
                is_news = self._queries.on_query(message, now_ns=now_ns)
            case ResponseMessage():
                self._queries.on_response(message)
                return
            case RelayMessage():
                self._queries.on_relay(message, now_ns=now_ns)
                return
        if is_news:
            self._spread(data, now_ns)

    def _has_plausible_time(self, message: Intent | EventMessage | QueryMessage) -> bool:
        """Whether a message's Lamport time is plausible. A time far ahead would make honest messages look stale."""
        match message:
            case Intent():
                clock = self._clock
            case EventMessage():
                clock = self._event_clock
            case QueryMessage():
                clock = self._queries.clock
        if clock.allows(message.time):
            return True
        detail = f"time {message.time} of {type(message).__name__} is too far ahead of {clock.time}"
        self._events.append(PacketRejected(RejectReason.CLOCK, None, detail))
        return False

    def _spread(self, data: bytes, now_ns: int) -> None:
        """Rebroadcasts a message unchanged.

        A message that is too large for a packet is reported as `PacketRejected`. Intents and user events then still
        spread by push/pull.
        """
        try:
            self._swim.broadcast(data, now_ns=now_ns)
        except BroadcastTooLarge as error:
            self._events.append(PacketRejected(RejectReason.TOO_LARGE, None, str(error)))

    def _on_intent(self, intent: Intent, now_ns: int) -> bool:
        if intent.node != self.local.name:
            is_news = self._statuses.on_intent(intent, now_ns=now_ns)
            if is_news and intent.is_leave:
                self._on_departure(intent.node)
            return is_news
        self._clock.witness(intent.time)
        if intent.is_leave and not self._is_leaving and intent.time > self._statuses.times()[self.local.name]:
            self._announce_join(now_ns)
        return False

    def _on_departure(self, name: NodeName) -> None:
        """Handles another member's leave intent. If that member is already gone, reconnect attempts stop."""
        status = self._statuses.status(name)
        if status is None:
            self._gone.remove(name)
        elif status is Status.LEFT:
            self._gone.set_left(name)
        else:
            return
        self._swim.give_up(name)

    def _announce_join(self, now_ns: int) -> None:
        intent = Intent(False, self._clock.increment(), self.local.name)
        self._statuses.set_own(Status.ALIVE, intent.time)
        self._swim.broadcast(encode(intent), key=_JOIN_KEY, now_ns=now_ns)

    def _on_user_event(self, message: EventMessage) -> bool:
        self._event_clock.witness(message.time)
        if not self._ring.add(message.time, (message.name, message.payload), clock=self._event_clock.time):
            return False
        self._events.append(UserEvent(message.name, message.payload, message.time, message.can_coalesce))
        return True

    def _on_coordinate(self, name: NodeName, payload: bytes, rtt_ns: int) -> None:
        try:
            self._vivaldi.on_ack(name, payload, rtt_ns=rtt_ns)
        except DecodeError as error:
            self._events.append(PacketRejected(error.reason, None, str(error)))

    # --- table exchanges

    def _state(self) -> bytes:
        state = State(
            time=self._clock.time,
            event_time=self._event_clock.time,
            query_time=self._queries.clock.time,
            statuses=self._statuses.times(),
            left=self._statuses.left(),
            events=tuple(EventMessage(time, name, payload) for time, (name, payload) in self._ring.items()),
            extra=self._extra(),
        )
        return encode_state(state)

    def _on_state(self, data: bytes, now_ns: int, *, is_join: bool) -> None:
        try:
            state = decode_state(data)
        except DecodeError as error:
            self._events.append(PacketRejected(error.reason, None, str(error)))
            return
        if not self._set_clocks(state, is_join=is_join):
            return
        left = set(state.left)
        intents = [Intent(True, state.statuses.get(name, 0) + 1, name) for name in state.left]
        intents += [Intent(False, time, name) for name, time in state.statuses.items() if name not in left]
        for intent in intents:
            if self._has_plausible_time(intent):
                self._on_intent(intent, now_ns)
        for event in state.events:
            if self._has_plausible_time(event):
                self._on_user_event(event)
        if state.extra:
            self._events.append(UserState(state.extra, is_join=is_join))

    def _set_clocks(self, state: State, *, is_join: bool) -> bool:
        """Advances our Lamport clocks to those of a peer. Returns False if the peer's times are implausible.

        This node's first successful join sets the clocks, even if the peer is far ahead. Events and queries from before
        that join are then ignored. Later, a peer may advance the clocks by at most `TIME_JUMP_MAX`.
        """
        clocks = (self._clock, self._event_clock, self._queries.clock)
        times = (state.time, state.event_time, state.query_time)
        is_first = is_join and not self._has_caught_up
        for clock, time in zip(clocks, times, strict=True):
            if time > TIME_CLAIM_MAX if is_first else not clock.allows(time):
                detail = f"times {times} of a peer's state are too far ahead"
                self._events.append(PacketRejected(RejectReason.CLOCK, None, detail))
                return False
        for clock, time in zip(clocks, times, strict=True):
            if time:
                clock.witness(time - 1)
        if is_first:
            self._has_caught_up = True
            self._ring.minimum = state.event_time
            self._queries.ignore_before(state.query_time)
        return True
