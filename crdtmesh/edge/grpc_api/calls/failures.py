"""Converts exceptions to gRPC statuses: servicers and lower layers raise, and `answering` ends the call."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeVar

from crdtmesh.common.cron_times import CronInvalid
from crdtmesh.common.levels import LevelInvalid
from crdtmesh.crdts.errors import CrdtError, UnknownType
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.calls.errors import abort
from crdtmesh.edge.unary_calls import Reply
from crdtmesh.engine.ports import CommitLost, LevelUnreached
from crdtmesh.engine.watch_streams import WatchEnded
from crdtmesh.identity.errors import IdentityError
from crdtmesh.replication.errors import CursorRefused, LimitExceeded, ReplicationError, StreamFull
from crdtmesh.replication.watch.watches import WatchRefused
from crdtmesh.runtime.errors import ErrorCode, Outcome, RuntimeRefusal
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.columns import MalformedBatch

S = TypeVar("S")

Method = Callable[[Any, Any, Context], Awaitable[Any]]

# The code that a client gets for an exception without one of its own. The first matching class applies.
_CODES: Final[dict[type[Exception], ErrorCode]] = {
    LevelUnreached: ErrorCode.TIMEOUT,
    UnknownType: ErrorCode.INVALID_REQUEST,
    LimitExceeded: ErrorCode.INVALID_REQUEST,
    CursorRefused: ErrorCode.INVALID_REQUEST,
    StreamFull: ErrorCode.LIMIT_REACHED,
    LevelInvalid: ErrorCode.INVALID_REQUEST,
    CronInvalid: ErrorCode.INVALID_REQUEST,
    IdentityError: ErrorCode.INVALID_REQUEST,
    MalformedBatch: ErrorCode.INVALID_REQUEST,
    CrdtError: ErrorCode.INVALID_OPERATION,
}

_WATCH_ENDS: Final = {
    "limit_reached": ErrorCode.LIMIT_REACHED,
    "storage_failed": ErrorCode.STORAGE_FAILED,
    "superseded": ErrorCode.INVALID_REQUEST,
    "draining": ErrorCode.DRAINING,
}


class Failed(Exception):
    """Ends a request with an error code. Nothing was changed unless the outcome says otherwise. See `errors.abort`."""

    def __init__(
        self,
        code: ErrorCode,
        message: str,
        outcome: Outcome = Outcome.NOT_APPLIED,
        *,
        refusal: str = "",
        token: str = "",
    ) -> None:
        super().__init__(message)
        self.code, self.outcome, self.refusal, self.token = code, outcome, refusal, token


def done(reply: Reply | CallFailure) -> Reply:
    """Returns the runtime's reply if it is a success.

    Raises:
        Failed: the reply is a failure.
    """
    if isinstance(reply, CallFailure):
        raise Failed(reply.code, reply.message, reply.outcome, refusal=reply.refusal)
    return reply


def answering(service: type[S]) -> type[S]:
    """A class decorator that makes a servicer's methods end their call with the matching status if they raise."""
    for name, method in list(vars(service).items()):
        if name[0].isupper():
            setattr(service, name, _answering(method))
    return service


def _answering(method: Method) -> Method:
    @functools.wraps(method)
    async def serve(servicer: Any, request: Any, context: Context) -> Any:
        try:
            return await method(servicer, request, context)
        except Exception as error:  # an unexpected error is re-raised to gRPC
            if (failed := _failed(error)) is None:
                raise
            await abort(context, failed.code, str(error), failed.outcome, refusal=failed.refusal, token=failed.token)

    return serve


def _failed(error: Exception) -> Failed | None:
    """Returns the code and outcome for an exception, or None if it is a bug that no request should cause."""
    match error:
        case Failed():  # copied, because the caught error would form a reference cycle that retains the request
            return Failed(error.code, "", error.outcome, refusal=error.refusal, token=error.token)
        case RuntimeRefusal():
            return Failed(error.code, "")
        case WatchEnded():
            return Failed(_WATCH_ENDS[error.code], "")
        case WatchRefused():
            return Failed(ErrorCode.LIMIT_REACHED if error.is_limit else ErrorCode.INVALID_REQUEST, "")
    for kind, code in _CODES.items():
        if isinstance(error, kind):
            return Failed(code, "")
    if isinstance(error, CommitLost | ReplicationError):
        return Failed(ErrorCode.STORAGE_FAILED, "", Outcome.UNKNOWN)
    return None
