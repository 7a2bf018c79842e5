"""gRPC errors: the status and the trailing metadata of a failed call.

Spawn's messages carry Spawn's status; everything else ends with a gRPC status. The trailers of both have code and
outcome.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NoReturn, cast

import grpc

from crdtmesh.edge.grpc_api.context import Context
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, values_pb2

ERROR_TRAILER: Final = "crdtmesh-error"
OUTCOME_TRAILER: Final = "crdtmesh-outcome"
REFUSAL_TRAILER: Final = "crdtmesh-refusal"
TOKEN_TRAILER: Final = "crdtmesh-token"  # noqa: S105 - of a session
"""Of a change whose outcome is unknown: the session token that a later read brings to see it."""

STATUS_SIZE_BYTES_MAX: Final = 4_096
"""Longest status message, as it is encoded: half of the headers that a client takes."""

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
    """The trailers that give the precise code, outcome and refusal, beside the text."""
    found = ((ERROR_TRAILER, code.name.lower()), (OUTCOME_TRAILER, outcome.name.lower()))
    return (*found, (REFUSAL_TRAILER, refusal)) if refusal else found


def failure_to_proto(failure: CallFailure) -> actors_pb2.CallFailure:
    """A failed call as its stream tells it; codes and outcomes have the same numbers on both sides."""
    return actors_pb2.CallFailure(
        id=failure.id,
        code=cast("values_pb2.ErrorCode", int(failure.code)),
        outcome=cast("values_pb2.Outcome", int(failure.outcome)),
        message=failure.message,
        refusal=failure.refusal,
    )


def shorten_status(message: str, room: int = STATUS_SIZE_BYTES_MAX) -> str:
    """A status message that fits HTTP/2 headers, which hold three characters for each byte beyond ASCII.

    A client drops headers of more than 8 KiB, and the outcome with them: a traceback in Chinese has four times that.
    """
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
    """Ends the call with the status that fits the code, or with another one."""
    fields = trailers(code, outcome, refusal) + (((TOKEN_TRAILER, token),) if token else ())
    await context.abort(status or STATUS[code], shorten_status(message), trailing_metadata=fields)
    raise AssertionError("abort returned")
