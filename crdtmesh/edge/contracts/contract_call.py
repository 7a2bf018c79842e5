"""One call of a user's `.proto` service: its request headers, and the headers, trailers and status of its response."""

from __future__ import annotations

import base64
import binascii
import functools
import json
from collections.abc import Awaitable, Callable, Container, Iterable, Mapping
from typing import Final, NamedTuple, TypeAlias

import grpc

from crdtmesh.common.call_metadata import TRACEPARENT, trace_in_headers
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.edge.grpc_api.calls.errors import STATUS
from crdtmesh.edge.idempotency_keys import KEY_HEADER, key_in
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STREAM_ITEM, CallFailure
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, values_pb2
from crdtmesh.wire.response_fields import check_field

# Headers that only the node sees. An actor that received them could reuse them elsewhere.
CREDENTIALS: Final = frozenset({"authorization", "cookie", "proxy-authorization"})
HEADERS_SIZE_BYTES_MAX: Final = 12 * 1024
"""The limit for a call's headers as JSON, the format in which nodes forward them. Based on gRPC's default limit."""

# A client sends the same headers with each call, so their JSON is cached. The cache takes at most 6 MiB.
_HEADERS_CACHED_MAX: Final = 256

CALL_STATUS: Final[Mapping[ErrorCode, grpc.StatusCode]] = {
    **STATUS,
    ErrorCode.UNKNOWN_ACTION: grpc.StatusCode.UNIMPLEMENTED,
}
"""The gRPC status for a failure if the action set none. A method without an action is UNIMPLEMENTED."""

ERROR_INFO: Final = "type.googleapis.com/google.rpc.ErrorInfo"

_DEADLINE: Final = "grpc-timeout"
_KEY: Final = KEY_HEADER.lower()
# The headers that the node interprets. The action receives them too.
_INTERPRETED: Final = frozenset({TRACEPARENT, OPERATION_METADATA, _KEY})
_STATUSES: Final = {status.value[0]: status for status in grpc.StatusCode if status is not grpc.StatusCode.OK}


Send: TypeAlias = Callable[[Mapping[str, str]], Awaitable[None]]


class HeadersTooLarge(ValueError):
    """The headers of a request exceed the limit. The actor was not called."""


class Answer(NamedTuple):
    """The result of an action as the type URL and bytes of an Any, or the failure of the call."""

    type_url: str = ""
    value: bytes = b""
    failure: CallFailure | None = None


class ContractCall:
    """The headers, trailers and status that a caller and an action exchange in addition to their messages.

    Args:
        send: sends headers to the caller before the first answer; None if the protocol sends them with the answer.
        left_ms: the time until the caller's gRPC deadline; None if it is in the headers, or there is none.
        verb: the request's HTTP method; empty for gRPC.

    Attributes:
        received: the request's headers for the action, as JSON.
        headers: the response headers that the action has set. For a stream, they arrive with its first answer.
        trailers: the trailers that the action has set, which are sent after the last answer.
        status: the error status that the action reported, if any.
        reads_requests: whether the action consumes the stream of requests itself.
        instance: the name of the called instance, for an UNNAMED actor.
        trace: the headers that continue the caller's trace.
        operation, idempotency_key: the values of `crdtmesh.operation` and `Idempotency-Key`; empty if there is none.
        path_fields: the fields that the path of a REST request has set.
        is_get: whether the request is an HTTP `GET` or `HEAD`.

    Raises:
        HeadersTooLarge: the headers exceed `HEADERS_SIZE_BYTES_MAX`.
    """

    __slots__ = (
        "_send",
        "headers",
        "idempotency_key",
        "instance",
        "is_get",
        "operation",
        "path_fields",
        "reads_requests",
        "received",
        "status",
        "trace",
        "trailers",
    )

    def __init__(
        self,
        headers: Iterable[tuple[str, str | bytes]] = (),
        left_ms: int | None = None,
        send: Send | None = None,
        *,
        verb: str = "",
    ) -> None:
        self._send = send
        given = tuple([field for field in headers if field[0].lower() not in CREDENTIALS])
        own = {name.lower(): str(value) for name, value in reversed(given) if name.lower() in _INTERPRETED}
        self.trace = trace_in_headers(given) if TRACEPARENT in own else {}
        self.operation = own.get(OPERATION_METADATA, "")
        self.idempotency_key = key_in(own.get(_KEY, ""))
        self.is_get = verb in ("GET", "HEAD")
        received = _written(given)
        if left_ms is not None:  # differs for each call, so it is not cached
            received = f'{received[:-1]}{", " if len(received) > len("{}") else ""}"{_DEADLINE}": "{left_ms}m"}}'
        self.received = received
        self.headers: dict[str, str] = {}
        self.trailers: dict[str, str] = {}
        self.status: actors_pb2.CallStatus | None = None
        self.reads_requests = False
        self.instance = ""
        self.path_fields: Container[str] = ()

    async def begin(self) -> None:
        """Sends the response headers. Only the first `begin` has an effect, so later headers are not sent."""
        send, self._send = self._send, None
        if send is not None and self.headers:
            await send(self.headers)

    def item(self, answer: Answer) -> actors_pb2.StreamItem | None:
        """Parses a `StreamItem` and records its headers and trailers. Returns None for any other answer.

        If a header or a trailer is invalid, the returned item has only the status INTERNAL.
        """
        if answer.type_url != STREAM_ITEM:
            return None
        item = actors_pb2.StreamItem.FromString(answer.value)
        try:
            for fields, found in ((self.headers, item.headers), (self.trailers, item.trailers)):
                for name, value in found.items():
                    check_field(name, value)
                    fields[name] = value
        except ValueError as error:
            # A host from another SDK may not have validated its fields, and they could break the HTTP headers.
            item = actors_pb2.StreamItem(outcome=values_pb2.OUTCOME_UNKNOWN)
            item.status.code, item.status.message = grpc.StatusCode.INTERNAL.value[0], f"the actor's answer: {error}"
        self.reads_requests = item.reads_requests
        return item

    def failed(self, item: actors_pb2.StreamItem) -> CallFailure | None:
        """Records the gRPC error status in an action's response, and returns it as a failure; None if it has none."""
        if not item.HasField("status"):
            return None
        self.status = item.status
        outcome = Outcome.NOT_APPLIED if item.outcome == values_pb2.NOT_APPLIED else Outcome.UNKNOWN
        return CallFailure(0, ErrorCode.HANDLER_ERROR, outcome, item.status.message)

    def refused(self, failure: CallFailure, system: str) -> None:
        """Sets the call's status from an action's `Refused` error, with the reason and values in the details."""
        refusal = json.loads(failure.refusal)
        info = actors_pb2.RefusalInfo(reason=_text(refusal["reason"]), domain=system)
        for name, value in refusal["values"].items():
            info.metadata[_text(name)] = _text(value if isinstance(value, str) else json.dumps(value))
        code, _ = grpc.StatusCode.FAILED_PRECONDITION.value
        self.status = actors_pb2.CallStatus(code=code, message=failure.message)
        self.status.details.add(type_url=ERROR_INFO, value=info.SerializeToString())

    def answer(self, answer: Answer) -> Answer:
        """Unwraps the answer of a unary call, which may be a `StreamItem` with headers or a status."""
        item = self.item(answer)
        return answer if item is None else Answer(item.value.type_url, item.value.value, self.failed(item))

    def code(self, otherwise: grpc.StatusCode) -> grpc.StatusCode:
        """Returns the status code of a failed call: the action's own if it set one, or else `otherwise`."""
        return otherwise if self.status is None else _STATUSES.get(self.status.code, grpc.StatusCode.UNKNOWN)


def _text(found: str) -> str:
    """Replaces lone surrogates, which JSON allows and protobuf rejects."""
    return found.encode(errors="replace").decode()


def bytes_of(value: str) -> bytes:
    """Decodes the value of a `-bin` header. Returns no bytes if it is not base64."""
    try:
        return base64.b64decode(value, padded=False)
    except binascii.Error:
        return b""


@functools.lru_cache(_HEADERS_CACHED_MAX)
def _written(headers: tuple[tuple[str, str | bytes], ...]) -> str:
    fields: dict[str, str] = {}
    for given, value in headers:
        name = given.lower()
        text = base64.b64encode(value).decode() if isinstance(value, bytes) else value
        if not text.isascii():
            text = text.encode(errors="surrogateescape").decode(errors="replace")
        fields[name] = f"{fields[name]}, {text}" if name in fields else text
    written = json.dumps(fields)
    if len(written) > HEADERS_SIZE_BYTES_MAX:
        raise HeadersTooLarge(f"headers of at most {HEADERS_SIZE_BYTES_MAX} bytes expected, got {len(written)}")
    return written
