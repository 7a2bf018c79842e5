"""`StatusError`, with which an action returns a gRPC status to callers of a user's `.proto` service."""

from collections.abc import Iterable
from typing import Final, Literal, TypeAlias, get_args

lazy from google.protobuf.any_pb2 import Any as AnyMessage
lazy from google.protobuf.message import Message

from crdtmesh.sdk.names import nearest

StatusCode: TypeAlias = Literal[
    "cancelled",
    "unknown",
    "invalid_argument",
    "deadline_exceeded",
    "not_found",
    "already_exists",
    "permission_denied",
    "resource_exhausted",
    "failed_precondition",
    "aborted",
    "out_of_range",
    "unimplemented",
    "internal",
    "unavailable",
    "data_loss",
    "unauthenticated",
]
"""The gRPC status codes in numeric order, starting at 1."""

STATUS_NUMBERS: Final = {name: number for number, name in enumerate(get_args(StatusCode), 1)}

DETAILS_SIZE_BYTES_MAX: Final = 2 * 1024
"""Limit on a `StatusError`'s details. They are sent as base64 in trailers, of which gRPC clients accept 8 KiB."""


class StatusError(Exception):
    """An error with a gRPC status, for callers of a contract (a user's `.proto` service).

        raise StatusError("not_found", f"no item {name!r}")

    Raising it rolls the turn back, like any exception. Returning or yielding it commits the turn and its effects. A
    caller that does not use the contract gets a `HandlerError` with the code as its `grpc_status`, and the turn is
    then always rolled back.

    Attributes:
        code: the gRPC status code.
        message: for the caller.
        details: protobuf messages with further details, such as those of `google/rpc/error_details.proto`.
    """

    def __init__(self, code: StatusCode, message: str = "", *, details: Iterable[Message] = ()) -> None:
        """Creates the error.

        Args:
            code: one of the codes of gRPC, in lower case.
            message: for the caller.
            details: protobuf messages, 2 KiB in all.

        Raises:
            ValueError: there is no such code, or the details are too large.
        """
        if code not in STATUS_NUMBERS:
            raise ValueError(f"no status code {code!r:.64}; {nearest(str(code), STATUS_NUMBERS)}")
        super().__init__(code, message)
        self.code: StatusCode = code
        self.message = message
        self.details = tuple(map(_packed, details))
        size = sum(each.ByteSize() for each in self.details)
        if size > DETAILS_SIZE_BYTES_MAX:
            raise ValueError(f"details of at most {DETAILS_SIZE_BYTES_MAX} bytes expected, got {size}")

    def __str__(self) -> str:
        return f"{self.code}: {self.message}" if self.message else self.code


def _packed(message: Message) -> AnyMessage:

    if isinstance(message, AnyMessage):
        return message
    packed = AnyMessage()
    packed.Pack(message)
    return packed
