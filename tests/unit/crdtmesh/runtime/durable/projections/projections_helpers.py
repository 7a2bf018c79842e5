"""What `test_projections` shares with other tests."""

from typing import Any

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Follow, Kind
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.history.recording import Emitted
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, Host, Node, definition

CART = ActorAddress(SYSTEM, "cart")
ANN = ActorAddress(SYSTEM, "ann", "cart")
SALES = ActorAddress(SYSTEM, "sales")
SALES_KEY = EntryKey(SYSTEM, "sales", "LWWRegister")


def carts(**changes: Any) -> Any:
    return definition(CART, kind=Kind.UNNAMED, is_stateful=True, history_ms=86_400_000, **changes)


def sales(source: str = "cart", *, from_start: bool = True) -> Any:
    return definition(SALES, is_stateful=True, follows=(Follow("echo", source, from_start),))


def agreeing() -> Node:
    """A node that is the only voter."""
    node = Node()
    node.enlist("a")
    return node


class Shop:
    """Hosts for the carts and their projection.

    Attributes:
        told: the events that the projection applied, as (source, event).
        failing: an event on which the projection fails.
        ids: for each event, the operation ids that its attempts have had.
    """

    def __init__(self, node: Node, *definitions: Any) -> None:
        self.node = node
        self.hosts = [node.connect(*definitions)]
        self.told: list[tuple[str, str]] = []
        self.failing = b""
        self.taken = 0
        self.ids: dict[bytes, set[str]] = {}

    def run(self) -> None:
        """Answers all turns and runs all due work, until none is left."""
        for _ in range(3):
            while turns := [(host, turn) for host in self.hosts for turn in host.take()]:
                for host, turn in turns:
                    self._answer(host, turn)
            self.node.advance(1)

    def _answer(self, host: Host, turn: Any) -> None:
        if turn.actor != SALES:
            did = TurnEffects(state=OpaqueState("t", turn.payload), events=[Emitted("Put", TYPE_URL, turn.payload)])
            host.answer([(turn.number, TYPE_URL, b"", did)], [])
            return
        self.ids.setdefault(turn.payload, set()).add(turn.extra.metadata[OPERATION_METADATA])
        if turn.payload == self.failing:
            host.answer([], [(turn.number, "no such item", 11)])
            return
        self.taken += 1
        self.told.append((turn.payload.decode()[:3], turn.payload.decode()[3:]))
        host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=OpaqueState("t", b"%d" % self.taken)))], [])

    def put(self, *texts: str) -> None:
        """Calls the carts. The first three letters of each text name the cart."""
        for text in texts:
            self.node.call(ActorAddress(SYSTEM, text[:3], "cart"), "add", text.encode())
            self.run()

    def of(self, cart: str) -> list[str]:
        """Returns the events of one cart that the projection applied."""
        return [what for who, what in self.told if who == cart]
