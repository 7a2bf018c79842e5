"""A node's web UI calls the services of its own process as a client would."""

from __future__ import annotations

from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.server.server import Service
from crdtmesh.sdk.state import StateClient
from crdtmesh.ui.own_node import OwnPage
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, state_pb2_grpc


class Asked(state_pb2_grpc.StateServicer):
    """Records the requested keys."""

    def __init__(self) -> None:
        self.keys: list[str] = []

    async def Get(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.keys.append(request.key.key)
        return state_pb2.GetStateResponse(found=True, key=request.key, value=values.value_from_plain("PNCounter", 5))

    async def Update(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.keys.append(request.key.key)
        return state_pb2.UpdateStateResponse(changed=True, value=values.value_from_plain("PNCounter", 5))


async def test_states_are_read_and_changed_without_a_connection() -> None:
    asked = Asked()
    service = Service("crdtmesh.v1.State", lambda server: state_pb2_grpc.add_StateServicer_to_server(asked, server))
    state = StateClient(OwnPage("a", [service])._unary)

    assert (True, 5) == await state.update("shops", "milk", "PNCounter", Operation("increment", (5,)))
    entry = await state.get("shops", "bread", "PNCounter")
    assert entry is not None
    assert 5 == entry.value
    assert ["milk", "bread"] == asked.keys
