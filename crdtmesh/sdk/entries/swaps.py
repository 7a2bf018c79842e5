# ruff: noqa: ASYNC109 - timeouts here are sent to the node as deadlines
"""Writes of linearizable registers: implements `client.state.compare_and_set` and `swap`."""

import math
from dataclasses import dataclass
from typing import Any, Final, Generic, TypedDict, TypeVar

from crdtmesh.common.durations import Duration, seconds
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.sdk.entries.read_values import readable
from crdtmesh.sdk.entries.sessions import Session, in_session
from crdtmesh.sdk.errors import as_sdk_error
from crdtmesh.sdk.transport.multiplex import Parts
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2

T = TypeVar("T")

ANYTHING: Final[Any] = sentinel("ANYTHING")
"""An `expected` value that matches any current value, including none."""


class SwapOptions(TypedDict, total=False):
    """The options that `compare_and_set` and `swap` take by name.

    Attributes:
        operation_id: an idempotency key of at most 128 characters. If the outcome is unknown, retry with the same id at
            any node, within 10 minutes.
        ttl: the time to live in seconds; 0 for no expiry. None uses the node's setting for the key, or else that of the
            previous value.
        session: later reads in this session, on any node, see this result's value or a newer value.
        timeout: in seconds; the client's default if None.
    """

    operation_id: str
    ttl: Duration | None
    session: Session | None
    timeout: Duration | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Swapped(Generic[T]):
    """The result of a write to a linearizable register.

    Attributes:
        applied: whether the value was written; False if the current value was not the expected value.
        value: the current value; None for none.
        previous: the value before the write; None if there was none, and in the result of a deduplicated retry.
        version: the version of the current value. It grows with each write of the key, even across deletion and expiry.
    """

    applied: bool
    value: T | None
    previous: T | None
    version: int


def ttl_ms(ttl: Duration | None) -> int | None:
    """Converts a ttl to the milliseconds of a request.

    Raises:
        TypeError, ValueError: the ttl is not a finite duration of 0 or more.
    """
    if ttl is None:
        return None
    ttl_s = seconds("ttl", ttl)
    if not 0 <= ttl_s < math.inf:  # also rejects NaN
        raise ValueError(f"ttl: expected 0 or more seconds, got {ttl!r:.64}; 0 means no expiry")
    return 0 if ttl_s == 0 else max(1, round(ttl_s * 1000))


async def swap(
    unary: Unary,
    key: state_pb2.StateKey,
    value: PlainValue,
    *,
    expected: PlainValue = ANYTHING,
    operation_id: str = "",
    ttl: Duration | None = None,
    session: Session | None = None,
    timeout: Duration | None = None,
) -> Swapped[Any]:
    """Writes a value, if the current value is the expected one.

    Raises:
        CallError: one of its subclasses; `outcome` says whether the write may have taken effect.
        InvalidValue: a value is not a value that the mesh can store; nothing was sent.
    """
    kind: Any
    fields: dict[str, Any] = {"value": _data(value), "operation_id": operation_id}
    values.add_key_order(fields["value"], value)
    method, kind = "State.Swap", state_pb2.SwapRequest
    if expected is not ANYTHING:
        method, kind = "State.CompareAndSet", state_pb2.CompareAndSetRequest
        fields["expected"] = _data(expected)
    head = kind(key=key, ttl_ms=ttl_ms(ttl), without_token=session is None)
    request = Parts(kind, head.SerializeToString(), kind(**fields).SerializeToString())
    return swapped(await in_session(unary, method, request, timeout, session=session, system=key.system))


def swapped(response: state_pb2.SwapResponse) -> Swapped[Any]:
    """Converts a node's response to the SDK's result."""
    return Swapped(
        applied=response.applied,
        value=readable(values.plain_from_data(response.value, depth=-1, is_read=True)),
        previous=readable(values.plain_from_data(response.previous, depth=-1, is_read=True)),
        version=response.version,
    )


def _data(value: PlainValue) -> Any:
    try:
        return values.data_from_plain(value)
    except InvalidOperation as error:
        raise as_sdk_error(error) from None
