"""The errors of the SDK.

    SdkError
    ├── DefinitionError        an actor system is declared wrongly, or can't be loaded; raised before anything runs
    ├── RegistrationRefused    the node rejected the host's actors
    ├── LockTaken, LockLost    another program holds a lock; a lock was lost while it was held
    └── CallError              a call failed; `code` says why, and `outcome` whether it may have taken effect
        ├── UnknownActor, UnknownAction, NoHost, HandlerError, MailboxFull, CallTimeout, HostLost, PeerLost,
        │   StorageFailed, InvalidOperation, NodeDraining, InvalidRequest, LimitReached, Forbidden, Undone
        │                      one class for each error code of the protocol
        ├── Refused            a HandlerError that the action raised on purpose; see `reason` and `values`
        │   └── InsufficientRights   also an InvalidOperation: a bounded counter can't be lowered that far
        │       ├── SoldOut            the whole count is too low
        │       └── RightsUnreachable  the rest is at a node that cannot be reached
        ├── NotConnected       none of the addresses could be reached in time; the call was never sent
        │   └── NotTrusted     needs a fix: a TLS file is unusable, or the two sides do not trust each other
        └── ConnectionLost     the stream broke with the call in flight

`outcome` is "not_applied" (nothing was changed, so a retry is safe) or "unknown" (the call may have taken effect, or
may still do so).

`InvalidOperation` and `InsufficientRights` inherit from the classes with the same names in `crdtmesh.crdts.errors`.
You can catch the class of either module, whether the error comes from a node or from a method of `ctx.state`.
"""

import json
from collections.abc import Mapping
from typing import Any, ClassVar, Final, Literal, Self

from crdtmesh.crdts import errors as crdt_errors

__all__ = [
    "CallError",
    "CallTimeout",
    "ConnectionLost",
    "DefinitionError",
    "Forbidden",
    "HandlerError",
    "HostLost",
    "InsufficientRights",
    "InvalidOperation",
    "InvalidRequest",
    "LimitReached",
    "LockLost",
    "LockTaken",
    "MailboxFull",
    "NoHost",
    "NodeDraining",
    "NotConnected",
    "NotTrusted",
    "Outcome",
    "PeerLost",
    "Refused",
    "RegistrationRefused",
    "RightsUnreachable",
    "SdkError",
    "SoldOut",
    "StorageFailed",
    "Undone",
    "UnknownAction",
    "UnknownActor",
    "UnknownJob",
    "error_for",
]

Outcome = Literal["not_applied", "unknown"]


class SdkError(Exception):
    """Base of the errors that the SDK raises to its users."""


class DefinitionError(SdkError):
    """An actor system is declared wrongly, or can't be loaded; nothing runs."""


class RegistrationRefused(SdkError):
    """The node rejected the host's actors, so the host runs no turns."""


class LockTaken(SdkError, TimeoutError):
    """The lock did not become free within the waiting time."""


class LockLost(SdkError):
    """A lock was lost while it was held: it could not be renewed in time, or its entry was changed."""


class CallError(SdkError):
    """A call failed.

    Attributes:
        code: the error code in lower case, or "not_connected" or "connection_lost". A code that this version does not
            know is "unspecified".
        outcome: "not_applied", or "unknown" if the call may have taken effect.
        token: for a state change whose outcome is unknown, the token that a later read has to wait for to see the
            change. A `Session` keeps the token.
        grpc_status: the code of the `StatusError` with which the called action failed, such as "not_found"; otherwise
            empty. The error of a job never has one.
    """

    code: ClassVar[str] = "unspecified"
    token = ""
    grpc_status = ""

    def __init__(self, message: str, *, outcome: Outcome = "unknown") -> None:
        super().__init__(message)
        self.outcome: Outcome = outcome


class UnknownActor(CallError):
    """No live node offers an actor of this name."""

    code = "unknown_actor"


class UnknownAction(CallError):
    """The actor is known and has no such action."""

    code = "unknown_action"


class NoHost(CallError):
    """The actor is known and no host that can run it is connected anywhere."""

    code = "no_host"


class HandlerError(CallError):
    """The handler raised an exception, and its turn was rolled back. The message is the handler's."""

    code = "handler_error"


class MailboxFull(CallError):
    """The actor, its host or the node is overloaded: a queue is full, or too long for the timeout. Retry later."""

    code = "mailbox_full"


class CallTimeout(CallError, TimeoutError):
    """The deadline passed. The outcome is usually unknown."""

    code = "timeout"


class HostLost(CallError):
    """The host disconnected while it had the call."""

    code = "host_lost"


class PeerLost(CallError):
    """The node that was running the call became unreachable."""

    code = "peer_lost"


class StorageFailed(CallError):
    """The node can't write to its disk."""

    code = "storage_failed"


# mypy objects that `outcome` is a constant in `CrdtError`, and an attribute of each error here.
class InvalidOperation(CallError, crdt_errors.InvalidOperation):  # type: ignore[misc]
    """The operation doesn't exist for the type, or its arguments don't fit. `ctx.state` raises it too."""

    code = "invalid_operation"


class InvalidValue(InvalidOperation, crdt_errors.InvalidValue):  # type: ignore[misc]
    """The SDK rejected a value that the mesh can't store, such as NaN or a set."""


class Refused(HandlerError):
    """An action rejected a call on purpose, with a reason that the caller can tell from a bug.

        raise Refused("sold_out", "only 3 left", left=3)

    Raising it in an action rolls the turn back, and no traceback is logged. If a calling action does not catch it, it
    propagates to that action's caller.

    Attributes:
        reason: for programs, such as "sold_out".
        values: further details for programs, by name.
        refusal: the reason and the values in their serialized form.
    """

    def __init__(self, reason: str, message: str = "", /, **values: Any) -> None:
        """Creates the error.

        Args:
            reason: a short, machine-readable code.
            message: the text for people; the reason by default.
            values: JSON-serializable details, up to about 900 characters in total.

        Raises:
            TypeError: the reason is not a string, or a value is not JSON-serializable.
            ValueError: the reason is empty, or the reason and values are too long.
        """
        if not isinstance(reason, str):
            raise TypeError(f"Refused: expected a reason such as 'sold_out', got {reason!r:.64}")
        super().__init__(message or reason, outcome="not_applied")
        self.reason = reason
        self.values: Mapping[str, Any] = frozendict(values)
        self.refusal = _written(reason, values)

    @classmethod
    def _received(cls, message: str, outcome: Outcome, refusal: str) -> Self:
        """Rebuilds a `Refused` that a node reported.

        The received JSON is kept as it is, so an action that does not catch the error passes on exactly what it got.
        """
        error = cls.__new__(cls, message)
        CallError.__init__(error, message, outcome=outcome)
        found = json.loads(refusal)
        error.reason, error.values, error.refusal = found["reason"], frozendict(found["values"]), refusal
        return error

    def __reduce__(self) -> tuple[Any, ...]:
        # The default would fail on the read-only `values`, and would pass the message to `__init__` as the reason.
        others = {name: value for name, value in vars(self).items() if name != "values"}
        return self._received, (str(self), self.outcome, self.refusal), others


class InsufficientRights(Refused, InvalidOperation, crdt_errors.InsufficientRights):  # type: ignore[misc]
    """A bounded counter can't be lowered by this amount, because the count or this node's share of it is too small."""

    code = "invalid_operation"


class SoldOut(InsufficientRights, crdt_errors.SoldOut):  # type: ignore[misc]
    """The whole count of a bounded counter is too low, as far as the node knows."""


class RightsUnreachable(InsufficientRights, crdt_errors.RightsUnreachable):  # type: ignore[misc]
    """The count of a bounded counter is high enough, but the rest is at a node that cannot be reached."""


class NodeDraining(CallError):
    """The node is shutting down; another node may accept the call."""

    code = "draining"


class InvalidRequest(CallError):
    """The request is malformed, or asks for a feature that the node's version lacks."""

    code = "invalid_request"


class UnknownJob(InvalidRequest):
    """The node knows no job with this id: it was never submitted, or its result has expired."""


class LimitReached(CallError):
    """The node has reached one of its limits; request less, retry later, or use another node."""

    code = "limit_reached"


class Forbidden(CallError):
    """The node rejected the request because of missing credentials, the client's role, or a policy."""

    code = "forbidden"


class Undone(CallError):
    """This call was rolled back because an earlier call on the same actor was rejected. It is safe to retry."""

    code = "undone"


class NotConnected(CallError, ConnectionError):
    """None of the addresses could be reached in time; the call was never sent."""

    code = "not_connected"


class NotTrusted(NotConnected):
    """TLS cannot be set up: credentials are missing or unusable, or client and node do not trust each other."""


class ConnectionLost(CallError, ConnectionError):
    """The connection to the node broke with the call in flight."""

    code = "connection_lost"


_CLASSES: Final[dict[str, type[CallError]]] = {
    error.code: error
    for error in (
        UnknownActor, UnknownAction, NoHost, HandlerError, MailboxFull, CallTimeout, HostLost, PeerLost, StorageFailed,
        InvalidOperation, NodeDraining, InvalidRequest, LimitReached, Forbidden, Undone,
    )
}  # fmt: skip

_RIGHTS_CLASSES: Final[dict[str, type[InsufficientRights]]] = {"sold_out": SoldOut, "unreachable": RightsUnreachable}

_REFUSAL_CHARS_MAX: Final = 1_024
"""Limit on the JSON of a `Refused` error's reason and values. A node forwards nothing longer."""


def _written(reason: str, values: Mapping[str, Any]) -> str:
    """Serializes the reason and values of a `Refused` error."""
    if not reason:
        raise ValueError("Refused: expected a reason such as 'sold_out', got an empty string")
    for name, value in values.items():
        try:
            json.dumps(value, allow_nan=False)
        except RecursionError, TypeError, ValueError:
            raise TypeError(f"Refused: {name}: expected a JSON value, got {value!r:.64}") from None
    text = json.dumps({"reason": reason, "values": values}, separators=(",", ":"))
    if len(text) > _REFUSAL_CHARS_MAX:
        raise ValueError(f"Refused: reason and values of at most {_REFUSAL_CHARS_MAX} characters, got {len(text)}")
    return text


def invalid_operation(message: str) -> InvalidOperation:
    """Returns the error for an operation that the SDK rejects itself, before anything is changed."""
    return InvalidOperation(message, outcome="not_applied")


def as_sdk_error(error: crdt_errors.InvalidOperation) -> InvalidOperation:
    """Converts an error of the data types, so that the classes of both packages catch it."""
    kind = InvalidValue if isinstance(error, crdt_errors.InvalidValue) else InvalidOperation
    return kind(str(error), outcome="not_applied")


def error_for(code: str, message: str, outcome: Outcome, refusal: str = "", grpc_status: str = "") -> CallError:
    """Returns the exception for a failure that a node reported.

    Args:
        code: an `ErrorCode` name in lower case; an unknown code gives a plain `CallError`.
        message: shown as it is.
        outcome: whether the call may have taken effect, as the node says.
        refusal: reason and values of a refusal, as JSON; empty for other failures.
        grpc_status: the code of the handler's `StatusError`, if any.
    """
    if refusal and code == InsufficientRights.code:
        cause = str(json.loads(refusal)["values"].get("cause"))
        return _RIGHTS_CLASSES.get(cause, InsufficientRights)._received(message, outcome, refusal)
    if refusal:
        return Refused._received(message, outcome, refusal)
    error = _CLASSES.get(code, CallError)(message, outcome=outcome)
    if grpc_status:
        error.grpc_status = grpc_status
    return error
