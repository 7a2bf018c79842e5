# ruff: noqa: ASYNC109 - a timeout here is the deadline that travels to the node, not only our patience
"""Changes of values that all voters agree on: requests and answers of `client.state.compare_and_set` and `swap`."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any, Final, Generic, TypedDict, TypeVar

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.sdk.entries.read_values import readable
from crdtmesh.sdk.entries.sessions import Session, in_session
from crdtmesh.sdk.transport.multiplex import Parts
from crdtmesh.sdk.transport.times import seconds
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2

T = TypeVar("T")

ANYTHING: Final[Any] = object()
"""As the value that is expected: matches any current value, or none."""


class SwapOptions(TypedDict, total=False):
    """The options that `compare_and_set` and `swap` take by name.

    Attributes:
        operation_id: a write that was done under this id is not done again: repeat a call whose outcome is unknown with
            the same one, at any node, within 10 minutes. At most 128 characters.
        ttl: seconds that the value lives from now; 0: it does not expire. None: as the node's settings say for the key,
            else as the one before it.
        session: later reads in it show a value at least as new as this answer's, at whichever node.
        timeout: in seconds; the client's default if None.
    """

    operation_id: str
    ttl: float | None
    session: Session | None
    timeout: float | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Swapped(Generic[T]):
    """The outcome of a write of an agreed value.

    Attributes:
        applied: whether the value was written; False when another value stood there than the expected one.
        value: the current value; None for none.
        previous: the value before the write; None for none, and in the answer to a repeat under an operation id.
        version: of the value that stands there now. It grows with each write of the key, also after the value was
            removed or has expired.
    """

    applied: bool
    value: T | None
    previous: T | None
    version: int


def ttl_ms(ttl: float | None) -> int | None:
    """The field of a request for a ttl in seconds.

    Raises:
        TypeError, ValueError: it is none.
    """
    if ttl is None:
        return None
    if not 0 <= seconds("ttl", ttl) < math.inf:  # NaN is no time either
        raise ValueError(f"ttl: expected 0 or more seconds, got {ttl!r:.64}; 0 is for ever")
    return 0 if ttl == 0 else max(1, round(ttl * 1000))


async def swap(
    unary: Unary,
    key: state_pb2.StateKey,
    value: PlainValue,
    *,
    expected: PlainValue = ANYTHING,
    operation_id: str = "",
    ttl: float | None = None,
    session: Session | None = None,
    timeout: float | None = None,
) -> Swapped[Any]:
    """Writes a value, if the current value is the expected one.

    Raises:
        CallError: one of its subclasses; `outcome` says whether the write may have had its effect.
        InvalidValue: a value is none that the mesh can hold; nothing was sent.
    """
    kind: Any
    fields: dict[str, Any] = {"value": values.data_from_plain(value), "operation_id": operation_id}
    method, kind = "State.Swap", state_pb2.SwapRequest
    if expected is not ANYTHING:
        method, kind = "State.CompareAndSet", state_pb2.CompareAndSetRequest
        fields["expected"] = values.data_from_plain(expected)
    head = kind(key=key, ttl_ms=ttl_ms(ttl), without_token=session is None)
    request = Parts(kind, head.SerializeToString(), kind(**fields).SerializeToString())
    response = await in_session(unary, method, request, timeout, session=session, system=key.system)
    return Swapped(
        applied=response.applied,
        value=readable(values.plain_from_data(response.value, depth=-1, is_read=True)),
        previous=readable(values.plain_from_data(response.previous, depth=-1, is_read=True)),
        version=response.version,
    )
