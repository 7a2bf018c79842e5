"""gRPC errors: the status and the trailing metadata of a failed call.

Unary methods with Spawn's messages report a failure in Spawn's status field, and all others in the gRPC status. In both
cases the trailers have the error code and the outcome.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NoReturn, cast

import grpc

from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, values_pb2

ERROR_TRAILER: Final = "crdtmesh-error"
OUTCOME_TRAILER: Final = "crdtmesh-outcome"
REFUSAL_TRAILER: Final = "crdtmesh-refusal"
INVALID_ARGUMENT_TRAILER: Final = ("crdtmesh-reason", "invalid_argument")
"""The name and value of the trailer which says that a call's own argument does not fit its action."""
TOKEN_TRAILER: Final = "crdtmesh-token"  # noqa: S105 - a session token is not a secret
"""For a write with an unknown outcome: the session token with which a later read can wait for the write."""

STATUS_SIZE_BYTES_MAX: Final = 4_096
"""The limit of an encoded status message: half of the header size that a client accepts."""

# The control characters that valid JSON may contain, and that a header may not, with their equivalents in JSON.
_PRINTABLE: Final = str.maketrans({"\t": " ", "\n": " ", "\r": " ", "\x7f": "\\u007f"})

STATUS: Final[Mapping[ErrorCode, grpc.StatusCode]] = {
    ErrorCode.UNKNOWN_ACTOR: grpc.StatusCode.NOT_FOUND,
    ErrorCode.UNKNOWN_ACTION: grpc.StatusCode.NOT_FOUND,
    ErrorCode.NO_HOST: grpc.StatusCode.UNAVAILABLE,
    ErrorCode.HANDLER_ERROR: grpc.StatusCode.UNKNOWN,
    ErrorCode.MAILBOX_FULL: grpc.StatusCode.RESOURCE_EXHAUSTED,
    ErrorCode.TIMEOUT: grpc.StatusCode.DEADLINE_EXCEEDED,
    ErrorCode.HOST_LOST: grpc.StatusCode.UNAVAILABLE,
    ErrorCode.PEER_LOST: grpc.StatusCode.UNAVAILABLE,
    ErrorCode.STORAGE_FAILED: grpc.StatusCode.INTERNAL,
    ErrorCode.INVALID_OPERATION: grpc.StatusCode.INVALID_ARGUMENT,
    ErrorCode.DRAINING: grpc.StatusCode.UNAVAILABLE,
    ErrorCode.INVALID_REQUEST: grpc.StatusCode.INVALID_ARGUMENT,
    ErrorCode.FORBIDDEN: grpc.StatusCode.PERMISSION_DENIED,
    ErrorCode.LIMIT_REACHED: grpc.StatusCode.RESOURCE_EXHAUSTED,
    ErrorCode.UNDONE: grpc.StatusCode.ABORTED,
}


def trailers(code: ErrorCode, outcome: Outcome, refusal: str = "") -> tuple[tuple[str, str], ...]:
    """Returns the trailers with the error code, the outcome and, if there is one, the action's refusal."""
    found = ((ERROR_TRAILER, code.name.lower()), (OUTCOME_TRAILER, outcome.name.lower()))
    return (*found, (REFUSAL_TRAILER, refusal.translate(_PRINTABLE).strip())) if refusal else found


def failure_to_proto(failure: CallFailure) -> actors_pb2.CallFailure:
    """Converts a failure for a call stream. Codes and outcomes have the same numbers in the protocol."""
    return actors_pb2.CallFailure(
        id=failure.id,
        code=cast("values_pb2.ErrorCode", int(failure.code)),
        outcome=cast("values_pb2.Outcome", int(failure.outcome)),
        message=failure.message,
        refusal=failure.refusal,
        is_invalid_argument=failure.is_invalid_argument,
        grpc_status=failure.grpc_status,
    )


def shorten_status(message: str, room: int = STATUS_SIZE_BYTES_MAX) -> str:
    """Truncates a status message to fit the HTTP/2 headers, in which each non-ASCII byte takes three characters.

    A client drops headers above 8 KiB, and with them the outcome. A traceback in Chinese can be four times that size.
    """
    if 12 * len(message) <= room:  # a character has at most four bytes; the loop would slow down each refusal
        return message
    for at, character in enumerate(message):
        room -= 1 if " " <= character <= "~" and character != "%" else 3 * len(character.encode(errors="replace"))
        if room < 0:
            return f"{message[:at]}…"
    return message


async def abort(
    context: Context,
    code: ErrorCode,
    message: str,
    outcome: Outcome = Outcome.NOT_APPLIED,
    *,
    refusal: str = "",
    token: str = "",
    status: grpc.StatusCode | None = None,
) -> NoReturn:
    """Ends the call with `status`, or by default with the gRPC status for the error code."""
    fields = trailers(code, outcome, refusal) + (((TOKEN_TRAILER, token),) if token else ())
    await context.abort(status or STATUS[code], shorten_status(message), trailing_metadata=fields)
    raise AssertionError("abort returned")
