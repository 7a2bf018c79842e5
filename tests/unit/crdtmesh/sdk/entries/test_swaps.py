"""The requests and results of writes to linearizable registers."""

from __future__ import annotations

from typing import Any

import pytest

from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.sdk.entries.sessions import Session
from crdtmesh.sdk.entries.swaps import Swapped
from crdtmesh.sdk.handles.types import RegisterHandle
from crdtmesh.sdk.state import StateClient
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2


class Node:
    """Applies each write over an "old" value."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, Any]] = []

    async def __call__(self, method: str, request: Any, timeout: float | None = None, **_: Any) -> Any:  # noqa: ASYNC109
        del timeout
        request = request.whole()
        self.asked.append((method, request))
        previous = values.data_from_plain("old")
        return state_pb2.SwapResponse(applied=True, value=request.value, previous=previous, version=7, token="3-a.1")


async def test_none_means_no_value_in_requests_and_results() -> None:
    node = Node()
    written = await StateClient(node).compare_and_set("shops", "mary", None, None, parent="seat")
    assert Swapped(applied=True, value=None, previous="old", version=7) == written
    ((method, request),) = node.asked
    assert ("State.CompareAndSet", "seat\x1fmary") == (method, request.key.key)
    assert None is values.plain_from_data(request.expected)


async def test_options_travel_with_the_write_and_its_session_sees_it() -> None:
    node, session = Node(), Session()
    await StateClient(node).swap("shops", "seat", [1, b"x"], ttl=1.5, operation_id="order-7", session=session)
    ((method, request),) = node.asked
    assert ("State.Swap", 1_500, "order-7") == (method, request.ttl_ms, request.operation_id)
    assert (1, b"x") == values.plain_from_data(request.value)
    assert ["3-a.1"] == session.tokens("shops")


async def test_register_handle_makes_linearizable_writes_only_for_an_lww_register() -> None:
    node = Node()
    seat: RegisterHandle[Any, str] = RegisterHandle(StateClient(node), None, ("shops", "seat", "LWWRegister"), {})
    assert "anna" == (await seat.compare_and_set("old", "anna")).value
    assert "old" == (await seat.swap("anna", ttl=0)).previous
    assert ["State.CompareAndSet", "State.Swap"] == [method for method, _ in node.asked]
    highest: RegisterHandle[Any, int] = RegisterHandle(StateClient(node), None, ("shops", "top", "MaxRegister"), {})
    with pytest.raises(InvalidOperation, match="not a MaxRegister"):
        await highest.swap(1)
