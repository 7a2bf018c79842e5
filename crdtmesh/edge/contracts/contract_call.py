"""One call of a contract: the headers for its action, and the headers, trailers and status that the action sets."""

from __future__ import annotations

import base64
import binascii
import functools
import json
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final, NamedTuple, TypeAlias

import grpc

from crdtmesh.edge.grpc_api.errors import STATUS
from crdtmesh.observability.tracing import TRACEPARENT
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, values_pb2
from crdtmesh.wire.response_fields import check_field

# The node checks them. An actor that saw them could use them elsewhere.
CREDENTIALS: Final = frozenset({"authorization", "cookie", "proxy-authorization"})
HEADERS_SIZE_BYTES_MAX: Final = 12 * 1024
"""Of the headers as JSON, which pass between nodes: as much as gRPC takes by default."""

# A client sends the same ones with each call. Those of so many clients are kept as JSON, 6 MiB at most.
_HEADERS_KEPT_MAX: Final = 256

CALL_STATUS: Final[Mapping[ErrorCode, grpc.StatusCode]] = {
    **STATUS,
    ErrorCode.UNKNOWN_ACTION: grpc.StatusCode.UNIMPLEMENTED,
}
"""The status of a method's failure, where its action gave none: one that no action serves is not implemented."""

ERROR_INFO: Final = "type.googleapis.com/google.rpc.ErrorInfo"

_DEADLINE: Final = "grpc-timeout"
_ITEM: Final = "type.googleapis.com/crdtmesh.v1.StreamItem"
_STATUSES: Final = {status.value[0]: status for status in grpc.StatusCode if status is not grpc.StatusCode.OK}


Send: TypeAlias = Callable[[Mapping[str, str]], Awaitable[None]]


class HeadersTooLarge(ValueError):
    """A request has more headers than an actor is given; nothing was called."""


class Answer(NamedTuple):
    """The answer of an action, as the two parts of an Any; or the failure of the call."""

    type_url: str = ""
    value: bytes = b""
    failure: CallFailure | None = None


class ContractCall:
    """Headers, trailers and status between a caller and an action, beside their messages.

    Args:
        send: sends headers to the caller ahead of an answer; None where they stand in front of it anyhow.
        left_ms: the time until the caller's deadline by gRPC; None where the headers have it, or there is none.

    Attributes:
        received: the headers for the action, as JSON.
        headers: that the action has set; those of a stream are there with its first answer.
        trailers: likewise, behind the last answer.
        status: with which the action said that it failed; None for every other end.
        reads_requests: whether the action has read the stream of requests itself.
        instance: of an UNNAMED actor, that is called.
        traceparent: the caller's span; empty without one.

    Raises:
        HeadersTooLarge: says how many bytes are allowed.
    """

    __slots__ = ("_send", "headers", "instance", "reads_requests", "received", "status", "traceparent", "trailers")

    def __init__(
        self, headers: Iterable[tuple[str, str | bytes]] = (), left_ms: int | None = None, send: Send | None = None
    ) -> None:
        self._send = send
        given = tuple([field for field in headers if field[0].lower() not in CREDENTIALS])
        self.traceparent = next((str(value) for name, value in given if name.lower() == TRACEPARENT), "")
        received = _written(given)
        if left_ms is not None:  # another one at each call
            received = f'{received[:-1]}{", " if len(received) > len("{}") else ""}"{_DEADLINE}": "{left_ms}m"}}'
        self.received = received
        self.headers: dict[str, str] = {}
        self.trailers: dict[str, str] = {}
        self.status: actors_pb2.CallStatus | None = None
        self.reads_requests = False
        self.instance = ""

    async def begin(self) -> None:
        """Sends the headers that are set, the first time; later ones come too late."""
        send, self._send = self._send, None
        if send is not None and self.headers:
            await send(self.headers)

    def item(self, answer: Answer) -> actors_pb2.StreamItem | None:
        """The item that an action has answered with, whose fields are taken; None for a plain answer or a failure."""
        if answer.type_url != _ITEM:
            return None
        item = actors_pb2.StreamItem.FromString(answer.value)
        try:
            for fields, found in ((self.headers, item.headers), (self.trailers, item.trailers)):
                for name, value in found.items():
                    check_field(name, value)
                    fields[name] = value
        except ValueError as error:
            # A host of another SDK: its fields must not end a head of HTTP.
            item = actors_pb2.StreamItem(outcome=values_pb2.OUTCOME_UNKNOWN)
            item.status.code, item.status.message = grpc.StatusCode.INTERNAL.value[0], f"the actor's answer: {error}"
        self.reads_requests = item.reads_requests
        return item

    def failed(self, item: actors_pb2.StreamItem) -> CallFailure | None:
        """The failure of the call, if an item has one."""
        if not item.HasField("status"):
            return None
        self.status = item.status
        outcome = Outcome.NOT_APPLIED if item.outcome == values_pb2.NOT_APPLIED else Outcome.UNKNOWN
        return CallFailure(0, ErrorCode.HANDLER_ERROR, outcome, item.status.message)

    def refused(self, failure: CallFailure, system: str) -> None:
        """Makes a refusal the status of the call, with its reason and its values among the details."""
        refusal = json.loads(failure.refusal)
        info = actors_pb2.RefusalInfo(reason=_text(refusal["reason"]), domain=system)
        for name, value in refusal["values"].items():
            info.metadata[_text(name)] = _text(value if isinstance(value, str) else json.dumps(value))
        code, _ = grpc.StatusCode.FAILED_PRECONDITION.value
        self.status = actors_pb2.CallStatus(code=code, message=failure.message)
        self.status.details.add(type_url=ERROR_INFO, value=info.SerializeToString())

    def answer(self, answer: Answer) -> Answer:
        """The answer of an action that is called once."""
        item = self.item(answer)
        return answer if item is None else Answer(item.value.type_url, item.value.value, self.failed(item))

    def code(self, otherwise: grpc.StatusCode) -> grpc.StatusCode:
        """The status of a call that failed: the action's own, if it gave one."""
        return otherwise if self.status is None else _STATUSES.get(self.status.code, grpc.StatusCode.UNKNOWN)


def _text(found: str) -> str:
    """A text that protobuf takes: JSON may have half of a character."""
    return found.encode(errors="replace").decode()


def bytes_of(value: str) -> bytes:
    """The bytes in a header of a binary name; none if it is no base64."""
    try:
        return base64.b64decode(value + "=" * (-len(value) % 4))
    except binascii.Error:
        return b""


@functools.lru_cache(_HEADERS_KEPT_MAX)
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
