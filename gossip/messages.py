"""The messages of the protocol as values.

There is one dataclass per wire message type. The codec maps our field names to those on the wire. Addresses are kept as
the received bytes, because other implementations compare them literally and a forwarded message must not change.
"""

import enum
from dataclasses import dataclass

from gossip.identity import NO_NAME, NodeName


class MessageType(enum.IntEnum):
    """The first byte of every message."""

    PING = 0
    INDIRECT_PING = 1
    ACK = 2
    SUSPECT = 3
    ALIVE = 4
    DEAD = 5
    PUSH_PULL = 6
    COMPOUND = 7
    USER = 8
    COMPRESS = 9
    ENCRYPT = 10
    NACK = 11
    HAS_CRC = 12
    ERROR = 13
    LABEL = 244


class MemberState(enum.IntEnum):
    """A member's state as seen by one node. The values are those of the wire protocol."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3


@dataclass(frozen=True, slots=True)
class Ping:
    """Asks `node` for an ack with the same sequence number; an empty name addresses any node that listens there."""

    sequence: int
    node: NodeName
    source_address: bytes = b""
    source_port: int = 0
    source_node: NodeName = NO_NAME


@dataclass(frozen=True, slots=True, kw_only=True)
class IndirectPing:
    """Asks the receiver to ping `node` at `target` and relay the ack. With `nack`, a failure is reported too."""

    sequence: int
    node: NodeName
    target: bytes
    port: int
    nack: bool
    source_address: bytes = b""
    source_port: int = 0
    source_node: NodeName = NO_NAME


@dataclass(frozen=True, slots=True)
class Ack:
    """The response to a ping. `payload` is application data; Serf uses it for network coordinates."""

    sequence: int
    payload: bytes = b""


@dataclass(frozen=True, slots=True)
class Nack:
    """Tells the sender of an indirect ping that the target did not answer us either."""

    sequence: int


@dataclass(frozen=True, slots=True)
class Suspect:
    """`accuser` got no answer from `node` while it was at `incarnation`."""

    incarnation: int
    node: NodeName
    accuser: NodeName


@dataclass(frozen=True, slots=True)
class Dead:
    """`accuser` declares `node` dead at `incarnation`; a node that names itself is leaving."""

    incarnation: int
    node: NodeName
    accuser: NodeName

    @property
    def is_leave(self) -> bool:
        """Whether the node declared itself dead, which means that it left."""
        return self.accuser == self.node


@dataclass(frozen=True, slots=True, kw_only=True)
class Alive:
    """`node` is alive at this address, with this metadata, as of `incarnation`."""

    incarnation: int
    node: NodeName
    address: bytes
    port: int
    meta: bytes = b""
    versions: bytes = b""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeState:
    """One member as the sender of a push/pull sees it."""

    node: NodeName
    address: bytes
    port: int
    incarnation: int
    state: MemberState
    meta: bytes = b""
    versions: bytes = b""


@dataclass(frozen=True, slots=True)
class PushPull:
    """The whole table of the sender, and opaque state of its application. Streams only."""

    is_join: bool
    states: tuple[NodeState, ...]
    user_state: bytes = b""


@dataclass(frozen=True, slots=True)
class User:
    """An application message, which SWIM does not interpret."""

    payload: bytes


@dataclass(frozen=True, slots=True)
class ErrorReply:
    """The peer could not use our stream; the text is opaque. Streams only."""

    text: str


Message = Ping | IndirectPing | Ack | Nack | Suspect | Dead | Alive | PushPull | User | ErrorReply
