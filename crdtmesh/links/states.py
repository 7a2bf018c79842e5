"""The state machine of a link session: its states, transitions and events.

Transitions (a test compares this drawing with the table)
---------------------------------------------------------
```
greeting  --hello_answer--> up
greeting  --hello_request--> admitting
greeting  --goodbye--> closed
greeting  --close--> closed
greeting  --fault--> closed
admitting --admit--> up
admitting --goodbye--> closed
admitting --close--> closed
admitting --fault--> closed
up        --traffic--> up
up        --close--> draining
up        --goodbye--> closed
up        --fault--> closed
draining  --traffic--> draining
draining  --close--> draining
draining  --drained--> closed
draining  --goodbye--> closed
draining  --fault--> closed
```
"""

import enum
from dataclasses import dataclass
from typing import Final

from crdtmesh.links.errors import CloseReason
from crdtmesh.links.frames import Channel
from crdtmesh.links.options import LinkIdentity


class State(enum.Enum):
    """The state of a session."""

    GREETING = "greeting"  # hello sent (dialler) or awaited (acceptor)
    ADMITTING = "admitting"  # acceptor only: the hello is valid, and the owner has not decided yet
    UP = "up"
    DRAINING = "draining"  # our side says goodbye when its queues are empty
    CLOSED = "closed"


class Signal(enum.Enum):
    """The causes of transitions."""

    HELLO_ANSWER = "hello_answer"
    HELLO_REQUEST = "hello_request"
    ADMIT = "admit"
    TRAFFIC = "traffic"
    CLOSE = "close"
    DRAINED = "drained"
    GOODBYE = "goodbye"
    FAULT = "fault"  # violation, refusal, deadline, loss of the transport


TRANSITIONS: Final[dict[tuple[State, Signal], State]] = {
    (State.GREETING, Signal.HELLO_ANSWER): State.UP,
    (State.GREETING, Signal.HELLO_REQUEST): State.ADMITTING,
    (State.GREETING, Signal.GOODBYE): State.CLOSED,
    (State.GREETING, Signal.CLOSE): State.CLOSED,
    (State.GREETING, Signal.FAULT): State.CLOSED,
    (State.ADMITTING, Signal.ADMIT): State.UP,
    (State.ADMITTING, Signal.GOODBYE): State.CLOSED,
    (State.ADMITTING, Signal.CLOSE): State.CLOSED,
    (State.ADMITTING, Signal.FAULT): State.CLOSED,
    (State.UP, Signal.TRAFFIC): State.UP,
    (State.UP, Signal.CLOSE): State.DRAINING,
    (State.UP, Signal.GOODBYE): State.CLOSED,
    (State.UP, Signal.FAULT): State.CLOSED,
    (State.DRAINING, Signal.TRAFFIC): State.DRAINING,
    (State.DRAINING, Signal.CLOSE): State.DRAINING,
    (State.DRAINING, Signal.DRAINED): State.CLOSED,
    (State.DRAINING, Signal.GOODBYE): State.CLOSED,
    (State.DRAINING, Signal.FAULT): State.CLOSED,
}
"""All permitted transitions. Any other signal is a protocol violation by the peer, or a mistake by our caller."""


@dataclass(frozen=True, slots=True)
class HelloReceived:
    """The acceptor received a valid hello. The owner must call `admit`, or `close` to refuse."""

    peer: LinkIdentity


@dataclass(frozen=True, slots=True)
class Established:
    """The session is up; `send` works from here on."""

    peer: LinkIdentity


@dataclass(frozen=True, slots=True)
class MessagesReceived:
    """Messages of one channel, in order."""

    channel: Channel
    payloads: list[bytes]


@dataclass(frozen=True, slots=True)
class SilenceChanged:
    """The peer has sent nothing for a keepalive interval after a ping (`is_silent`), or has sent something again."""

    is_silent: bool


@dataclass(frozen=True, slots=True)
class Closed:
    """Last event of every session.

    Attributes:
        reason: why the session ended.
        detail: an explanation, such as the rule that was broken and the received value. It is safe to log.
        was_up: whether `Established` came before.
        by_peer: whether the peer said goodbye or the transport was lost.
    """

    reason: CloseReason
    detail: str
    was_up: bool
    by_peer: bool


Event = HelloReceived | Established | MessagesReceived | SilenceChanged | Closed


@dataclass(frozen=True, slots=True)
class LinkStatus:
    """The status of one established link. `heard_ns` is when it last received data."""

    peer: str
    start_id: bytes
    is_dialled_by_us: bool
    round_trip_ns: int | None
    heard_ns: int
    queued_bytes: tuple[int, ...]
