"""Response headers, trailers and gRPC statuses, for calls that come through a contract (a user's gRPC service)."""

import base64
import json
from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.sdk.actors.calls.results import encode_result
from crdtmesh.sdk.actors.context.status_error import STATUS_NUMBERS, StatusError
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2
from crdtmesh.wire.response_fields import BINARY_SUFFIX, FIELDS_SIZE_BYTES_MAX, check_field, size_of

MESSAGE_CHARS_MAX: Final = 2_000
"""Limit on the message of a `StatusError`. It equals the limit on the messages of other failures."""


class Response:
    """Headers and trailers of one call.

    Attributes:
        is_contract_call: whether the caller receives them, which is the case if it called through a contract (a user's
            gRPC service).
        headers: sent with the next response message.
        trailers: sent after the last response message.
    """

    __slots__ = ("headers", "is_contract_call", "trailers")

    def __init__(self, *, is_contract_call: bool = False) -> None:
        self.is_contract_call = is_contract_call
        self.headers: dict[str, str] = {}
        self.trailers: dict[str, str] = {}

    @property
    def has_fields(self) -> bool:
        """Whether any header or trailer is set."""
        return bool(self.headers or self.trailers)

    def put(self, fields: dict[str, str], name: str, value: str | bytes) -> None:
        """Sets a header or trailer in `fields`.

        Raises:
            ValueError: the name or value is invalid, or the fields exceed the size limit.
        """
        name = name.lower()
        if isinstance(value, bytes):
            if not name.endswith(BINARY_SUFFIX):
                raise ValueError(f"{name}: bytes need a name that ends with {BINARY_SUFFIX}")
            value = base64.b64encode(value).decode()
        check_field(name, value)
        size = size_of({**fields, name: value})
        if size > FIELDS_SIZE_BYTES_MAX:
            raise ValueError(f"{name}: at most {FIELDS_SIZE_BYTES_MAX} bytes of headers expected, got {size}")
        fields[name] = value

    def write(self, item: pb.StreamItem, *, is_last: bool) -> None:
        """Moves the unsent headers into a response message, and adds the trailers if it is the call's last message."""
        if self.headers:
            item.headers.update(self.headers)
            self.headers = {}
        if is_last:
            item.trailers.update(self.trailers)


def read_headers(text: str) -> Mapping[str, str]:
    """Parses the request headers that the node sent as JSON. Malformed text gives no headers."""
    try:
        found = json.loads(text)
    except RecursionError, ValueError:
        return frozendict()
    return frozendict(found if isinstance(found, dict) else {})


def put(item: pb.StreamItem, answer: Any, response: Response | None) -> None:
    """Puts `answer`, the value or `StatusError` that an action returned or yielded, into a response message.

    Raises:
        PayloadError: the answer can't be serialized.
        StatusError: `answer` is a `StatusError`, and the call did not come through a user's gRPC service, so no gRPC
            status can be sent.
    """
    if not isinstance(answer, StatusError):
        item.value.type_url, item.value.value = encode_result(answer)
        return
    if response is None or not response.is_contract_call:
        raise answer
    _put_status(item, answer, values_pb2.OUTCOME_UNKNOWN)


def answered(response: Response | None, result: Any, *, is_delegated: bool) -> Any:
    """Returns an action's result, wrapped in a `StreamItem` if it must carry headers, trailers or a gRPC status.

    Args:
        response: the turn's headers and trailers.
        result: the value that the handler returned.
        is_delegated: whether the call is piped or forwarded to another actor.

    Raises:
        StatusError: the result is a `StatusError`, and the call is delegated or did not come through a user's gRPC
            service.
    """
    is_status = isinstance(result, StatusError)
    if type(result) is pb.StreamItem or not (is_status or (response is not None and response.has_fields)):
        return result
    if response is None or not response.is_contract_call or is_delegated:
        if is_status:
            raise result
        return result
    item = pb.StreamItem(is_end=True)
    put(item, result, response)
    response.write(item, is_last=True)
    return item


def refused(response: Response | None, error: BaseException) -> pb.StreamItem | None:
    """Returns the response message for a raised `StatusError`, if the call came through a user's gRPC service.

    Returns None in all other cases, which are reported as ordinary failures.
    """
    if response is None or not response.is_contract_call or not isinstance(error, StatusError):
        return None
    item = pb.StreamItem(is_end=True)
    _put_status(item, error, values_pb2.NOT_APPLIED)
    response.write(item, is_last=True)
    return item


def _put_status(item: pb.StreamItem, error: StatusError, outcome: values_pb2.Outcome) -> None:
    text = error.message if len(error.message) <= MESSAGE_CHARS_MAX else f"{error.message[: MESSAGE_CHARS_MAX - 1]}…"
    item.status.code = STATUS_NUMBERS[error.code]
    item.status.message = text.encode(errors="replace").decode()
    item.status.details.extend(error.details)
    item.outcome = outcome
