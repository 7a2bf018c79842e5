"""Outputs of the SWIM state machine: directives (requests for I/O) for its driver, and events for its user.

The driver executes directives in order. The state machine assigns stream ids and never reuses them.
"""

import enum
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NewType

from gossip.errors import RejectReason
from gossip.identity import Endpoint, NodeName
from gossip.members import Member

StreamId = NewType("StreamId", int)


@dataclass(frozen=True, slots=True)
class SendDatagram:
    """Send one packet; losing it is allowed."""

    destination: Endpoint
    data: bytes


@dataclass(frozen=True, slots=True)
class OpenStream:
    """Connect and write `data`, then report received data and the end of the stream under this id."""

    stream: StreamId
    destination: Endpoint
    data: bytes


@dataclass(frozen=True, slots=True)
class SendStream:
    """Write to an open stream."""

    stream: StreamId
    data: bytes


@dataclass(frozen=True, slots=True)
class CloseStream:
    """Close a stream after flushing the written bytes, and report nothing more for it."""

    stream: StreamId


Outgoing = SendDatagram | OpenStream | SendStream | CloseStream


class MemberChange(enum.StrEnum):
    """The kinds of change of a member."""

    JOINED = "joined"
    """The member is new, or has returned after it died or left."""
    UPDATED = "updated"
    """A running member's metadata or address changed. A quick restart is reported this way."""
    SUSPECTED = "suspected"
    """The member failed a probe, and will be declared dead unless it refutes in time."""
    REFUTED = "refuted"
    """It was suspect and proved to be alive."""
    LEFT = "left"
    """The member left gracefully."""
    DIED = "died"
    """It is declared failed."""


@dataclass(frozen=True, slots=True)
class MemberEvent:
    """A change of one member. `previous` is its earlier entry, or None if the name was unknown."""

    change: MemberChange
    member: Member
    previous: Member | None


@dataclass(frozen=True, slots=True)
class PacketRejected:
    """Something from a peer was dropped. `detail` is bounded and free of payload, fit for a rate-limited log line."""

    reason: RejectReason
    source: Endpoint | None
    detail: str


@dataclass(frozen=True, slots=True)
class NameConflict:
    """Two nodes claim one name: the holder keeps it, the claimant is ignored while the holder is present."""

    name: NodeName
    holder: Endpoint
    claimant: Endpoint


@dataclass(frozen=True, slots=True)
class UserMessage:
    """An application message from a peer. The same message may be delivered more than once."""

    payload: bytes


@dataclass(frozen=True, slots=True)
class UserState:
    """Application state from a peer's push/pull. `is_join` is True if the exchange was this node's join."""

    payload: bytes
    is_join: bool = False


@dataclass(frozen=True, slots=True)
class JoinFinished:
    """The result of a join attempt at one endpoint. `error` is None if its member table was received and merged.

    A name in `AgentConfig.join` that cannot be resolved is reported in the same way.
    """

    endpoint: Endpoint
    error: str | None


@dataclass(frozen=True, slots=True)
class LeaveFinished:
    """The leave message was gossiped often enough, or the leave timed out. The sockets can now be closed."""

    is_complete: bool


class ProbeOutcome(enum.StrEnum):
    """How a probe round ended."""

    ACKED = "acked"
    """The member answered the direct ping, or another member reached it for us."""
    STREAM_ONLY = "stream_only"
    """The member responded over TCP but not over UDP. Check the firewall rules for UDP."""
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class ProbeFinished:
    """One probe round is over; `duration_ns` is the round trip if it was acked.

    `payload` is the application data in the target's ack. It is empty unless the direct ping was acked in time.
    """

    target: NodeName
    outcome: ProbeOutcome
    duration_ns: int
    payload: bytes = b""


@dataclass(frozen=True, slots=True)
class Refuted:
    """This node refuted a claim about itself by announcing this incarnation."""

    incarnation: int


@dataclass(frozen=True, slots=True)
class Established:
    """A member probed this node for the first time at its current address, so the cluster knows about it."""


@dataclass(frozen=True, slots=True)
class UserEvent:
    """An application event that was broadcast to a Serf cluster. Each event is delivered once.

    `time` is the event's Lamport time. `can_coalesce` means that only the newest event with this name matters.
    """

    name: str
    payload: bytes
    time: int
    can_coalesce: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Query:
    """An application query addressed to this node. A response must be sent by `deadline_ns`, in local time."""

    name: str
    payload: bytes
    time: int
    number: int
    asker: Endpoint
    asker_name: NodeName
    relay_factor: int
    deadline_ns: int
    responder: Callable[[Query, bytes], None] | None = field(default=None, compare=False, repr=False)

    def respond(self, payload: bytes) -> None:
        """Sends a response, unless the deadline has passed. Works only on events that came from an `Agent`.

        Raises:
            BroadcastTooLarge: the response exceeds the size limit; nothing was sent.
        """
        if self.responder is not None:
            self.responder(self, payload)


QueryId = tuple[int, int]
"""Identifies one of this node's queries by its Lamport time and its random number."""


@dataclass(frozen=True, slots=True)
class QueryResponse:
    """A member's response to a query, or its acknowledgement of receipt if `is_ack` is True."""

    query: QueryId
    node: NodeName
    payload: bytes
    is_ack: bool


@dataclass(frozen=True, slots=True)
class QueryFinished:
    """A query has ended, and no more responses are accepted."""

    query: QueryId


@dataclass(frozen=True, slots=True)
class KeyringChanged:
    """An operator's query changed the keyring. An application that stores the keys in a file should rewrite it."""

    operation: str


Event = (
    MemberEvent
    | PacketRejected
    | NameConflict
    | UserMessage
    | UserState
    | JoinFinished
    | LeaveFinished
    | ProbeFinished
    | Refuted
    | Established
    | UserEvent
    | Query
    | QueryResponse
    | QueryFinished
    | KeyringChanged
)
