"""What `test_durable_messages` shares with other tests."""

from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.workflow import Broadcast, Workflow
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    STOCK,
    SYSTEM,
    TYPE_URL,
    Host,
    Node,
    definition,
)

BILLS = ActorAddress(SYSTEM, "bills")
TILL = ActorAddress(SYSTEM, "till")
TOPIC = "orders"

SHOP = definition(STOCK, "PNCounter"), definition(ECHO), definition(TILL, is_stateful=True)


def listening(actor: ActorAddress = BILLS, **changes: Any) -> Any:
    """Defines an actor that subscribes to orders."""
    return definition(actor, channels=(Channel(TOPIC, "echo"),), **changes)


def keeping(name: str = "a") -> Node:
    """Returns a node for which all peers support durable messages."""
    node = Node(name)
    node.enlist(name)
    return node


def publish(node: Node, host: Host, payload: bytes, source: ActorAddress = STOCK, answers: str = "") -> int:
    """Runs a turn that broadcasts a durable message, and returns its call id."""
    call = node.call(source, "increment" if source == STOCK else "echo")
    (turn,) = host.take()
    host.queue.clear()
    workflow = Workflow((), Broadcast(TOPIC, "", TYPE_URL, payload, is_durable=True, answers=answers), None)
    did = (Operation("increment", (1,)),) if source == STOCK else ()
    state = OpaqueState("t", payload) if source == TILL else None
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects(did, state, workflow))], [])
    return call
