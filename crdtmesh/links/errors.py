"""Errors of the peer links, and the closed set of reasons for which a link ends.

```
LinkError
├── LocalProtocolError     our own caller broke a rule; nothing was changed
│   └── MessageTooLargeError
├── TlsFailed              the channel can't be secured; stays inside `links`
└── RemoteProtocolError    the peer broke a rule; stays inside `links`, where it becomes a close reason
```

A peer's misbehaviour never raises an exception out of a session. It becomes a `CloseReason`, which is also the metric
attribute.
"""

import enum
import reprlib
from typing import Final, Literal

_TEXT_CHARS_MAX: Final = 64  # maximum length of a peer's text in a log line or error


def bounded(value: object) -> str:
    """Returns a `repr` of untrusted data that is safe to log: escaped, and at most 64 characters."""
    # Truncate before calling `repr` too. The repr of a megabyte takes a megabyte, and the repr of 1,000 nested lists,
    # which fit in a hello, raises RecursionError.
    if isinstance(value, str | bytes):
        text = repr(value[:_TEXT_CHARS_MAX])
    else:
        text = reprlib.repr(value) if isinstance(value, list) else repr(value)
    return text if len(text) <= _TEXT_CHARS_MAX else text[: _TEXT_CHARS_MAX - 3] + "..."


class CloseReason(enum.StrEnum):
    """Why a link ended. A closed set: the value goes into metrics and into the goodbye frame."""

    GOODBYE = "goodbye"  # the owner of the session closed it
    SHUTDOWN = "shutdown"  # the node is shutting down
    NOT_A_PEER = "not_a_peer"  # membership no longer lists the peer
    DUPLICATE = "duplicate"  # another connection to the same peer is kept
    NOT_YET = "not_yet"  # one of the nodes is not ready for a link yet (see `greeting`)
    REPLACED = "replaced"  # the peer dialled again, or membership lists another run of it
    PROTOCOL_VERSION = "protocol_version"
    CLUSTER = "cluster"
    SELF_CONNECTION = "self_connection"
    NAME_CONFLICT = "name_conflict"  # another node with our own name
    UNEXPECTED_PEER = "unexpected_peer"  # the dialled address answered with another name or start id
    IDENTITY_UNPROVEN = "identity_unproven"  # the channel's credentials do not prove the name in the hello
    MALFORMED = "malformed"
    FRAME_TOO_LARGE = "frame_too_large"
    CREDIT_EXCEEDED = "credit_exceeded"
    OUT_OF_TURN = "out_of_turn"  # a frame that the state of the session does not allow
    HANDSHAKE_TIMEOUT = "handshake_timeout"
    IDLE_TIMEOUT = "idle_timeout"
    DRAIN_TIMEOUT = "drain_timeout"
    OVERLOADED = "overloaded"  # too many connections without an admitted peer
    LOST = "lost"  # the transport ended without a goodbye


class LinkError(Exception):
    """Base class of all errors of the peer links."""

    outcome: Literal["not_applied"] = "not_applied"


class TlsFailed(LinkError):
    """The peer does not speak TLS, or failed authentication. The channel is unusable."""


class LocalProtocolError(LinkError):
    """Our own caller used a session in a way its state does not allow. The session is unchanged."""


class MessageTooLargeError(LocalProtocolError):
    """A message exceeds the size limit. Nothing was queued, and retrying cannot succeed."""


class RemoteProtocolError(LinkError):
    """The peer broke the protocol. Raised and caught inside `links`; the session closes with `reason`."""

    def __init__(self, reason: CloseReason, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason
        self.detail = detail
