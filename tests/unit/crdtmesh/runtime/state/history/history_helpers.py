"""What `test_history` shares with other tests."""

from typing import Any

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.history.recording import Emitted
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import one
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, Host, Node, definition

CART = ActorAddress(SYSTEM, "cart")
CART_KEY = EntryKey(SYSTEM, "cart", "LWWRegister")


def keeping(**changes: Any) -> tuple[Node, Host]:
    """Returns a single node, and its host with an event-sourced cart."""
    node = Node()
    host = node.connect(definition(CART, is_stateful=True, **{"history_ms": 1_000, **changes}))
    node.enlist("a")
    return node, host


def put(node: Node, host: Host, number: int, *events: str) -> int:
    """Makes a call that writes a new state and emits these events. Without events, the call itself is the event."""
    call = node.call(CART, "add", b"%d" % number)
    emitted = [Emitted(name, TYPE_URL, b"%d" % number) for name in events]
    did = TurnEffects(state=OpaqueState("t", b"%d" % number), events=emitted)
    host.answer([(one(host).number, TYPE_URL, b"", did)], [])
    return call
