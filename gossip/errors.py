"""The errors of gossip, and the closed set of reasons for which it refuses the messages of a peer.

    GossipError
    ├── ConfigError         an option is out of range or contradicts another; nothing was started
    ├── PortTaken           another process listens on the port; nothing was started
    ├── BroadcastTooLarge   a message can never fit a packet; nothing was queued
    ├── JoinError           no endpoint answered; the agent keeps running
    └── DecodeError         bytes that are not a valid message; never leaves `Swim`, which turns it into an event

A peer's bad message raises an exception only inside the codec. The state machine counts it by `RejectReason`.
"""

import enum


class GossipError(Exception):
    """Base of everything that gossip raises to its caller."""


class ConfigError(GossipError):
    """An option can't be used; nothing was started."""


class PortTaken(GossipError):
    """Another process listens on the wanted port; nothing was started.

    `host` and `port` name the address that was wanted.
    """

    def __init__(self, host: str, port: int, transport: str) -> None:
        super().__init__(f"port {port} ({transport}) on {host} is already in use; choose another port to bind, or 0")
        self.host = host
        self.port = port


class BroadcastTooLarge(GossipError):
    """A message exceeds the packet size or a size limit of the Serf layer; nothing was queued."""


class JoinError(GossipError):
    """None of the endpoints answered; the table is unchanged and the agent keeps running."""


class RejectReason(enum.StrEnum):
    """The reason why a peer's input was dropped. The set is closed because it is used as a metric label."""

    TOO_LARGE = "too_large"
    """A length above its limit, or decompressed output above the limit."""
    MALFORMED = "malformed"
    """The data is truncated, is not msgpack, or has a field of the wrong type or range."""
    UNKNOWN_TYPE = "unknown_type"
    """A message type that this version does not know."""
    NOT_SUPPORTED = "not_supported"
    """A known type on the wrong transport, or an unsupported algorithm, filter or expression."""
    CHECKSUM = "checksum"
    """The CRC does not match."""
    DEPTH = "depth"
    """Compound or compressed messages nested too deeply."""
    LABEL = "label"
    """The label differs from ours or is missing, so the packet belongs to another cluster."""
    DECRYPTION = "decryption"
    """No key in the keyring decrypts the data, or it is unencrypted although encryption is required."""
    VERSION = "version"
    """Protocol or application versions that can't work with ours."""
    WRONG_NAME = "wrong_name"
    """A ping reached our address but is meant for a node with another name."""
    UNKNOWN_TARGET = "unknown_target"
    """An indirect ping, query or relay involves a node that is not a member."""
    INCARNATION = "incarnation"
    """An incarnation too far above the one known, or close to the end of its range."""
    CLOCK = "clock"
    """A logical time of the Serf layer too far ahead of ours, or close to the end of its range."""
    NAME_CONFLICT = "name_conflict"
    """A name that a live member at another address holds."""
    ADDRESS = "address"
    """An announced address outside the allowed networks, or with port 0."""
    LOOPBACK = "loopback"
    """An address that is reachable only from the machine that announced it."""
    MEMBERS_FULL = "members_full"
    """The member table is full."""
    STREAMS_FULL = "streams_full"
    """Too many inbound streams are open."""
    STREAM_TIMEOUT = "stream_timeout"
    """A stream that did not finish in time."""
    UNEXPECTED = "unexpected"
    """A valid message that is not expected at this point of a stream."""


class DecodeError(GossipError):
    """A peer sent unusable bytes. No state was changed.

    `reason` is the `RejectReason`, and `str()` adds the expected and the actual value.
    """

    def __init__(self, reason: RejectReason, detail: str) -> None:
        super().__init__(f"{reason.value}: {detail}")
        self.reason = reason
