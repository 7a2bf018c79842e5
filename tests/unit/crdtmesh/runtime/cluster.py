"""Three voters that all host one opaque actor, and whose messages a test delays or drops."""

from typing import Any

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, Host, Node, definition

TILL = ActorAddress(SYSTEM, "till")
TILL_KEY = EntryKey(SYSTEM, "till", "LWWRegister")
DEFINITION = definition(TILL, is_stateful=True, state_type="shop.Till")


class Cluster:
    """Three voters that each believe that they own the till. Its state is a string with one letter per call."""

    def __init__(self, actor: ActorDefinition = DEFINITION, **options: Any) -> None:
        self.nodes = {name: Node(name, **options) for name in "abc"}
        self.hosts = {name: node.connect(actor) for name, node in self.nodes.items()}
        self.links: set[frozenset[str]] = set()
        self.late: dict[str, list[bytes]] = {}
        self.join("ab", "ac", "bc")

    def join(self, *pairs: str) -> None:
        for one, other in map(tuple, pairs):
            self.links.add(frozenset((one, other)))
            self.nodes[one].replica.peer_up(other, now_ns=self.nodes[one].now_ns)
            self.nodes[other].replica.peer_up(one, now_ns=self.nodes[other].now_ns)
        self.deliver()

    def cut(self, *pairs: str) -> None:
        for one, other in map(tuple, pairs):
            self.links.remove(frozenset((one, other)))
            self.nodes[one].replica.peer_down(other, now_ns=self.nodes[one].now_ns)
            self.nodes[other].replica.peer_down(one, now_ns=self.nodes[other].now_ns)

    def hold(self, *ways: str) -> None:
        """Holds back the messages in these directions. "ba" means from b to a."""
        self.late.update((way, []) for way in ways)

    def release(self, way: str) -> None:
        target = self.nodes[way[1]]
        for payload in self.late.pop(way):
            target.replica.receive(payload, way[0], now_ns=target.now_ns, wall_ms=target.wall_ms)
        self.deliver()

    def deliver(self) -> None:
        """Carries all messages over the links until there are none."""
        is_moving = True
        while is_moving:
            is_moving = False
            for name, node in self.nodes.items():
                node.flush()
                pushes, node.pushes = node.pushes, []
                for push in pushes:
                    if name + push.peer in self.late:
                        self.late[name + push.peer].append(push.payload)
                    elif frozenset((name, push.peer)) in self.links:
                        target = self.nodes[push.peer]
                        target.replica.receive(push.payload, name, now_ns=target.now_ns, wall_ms=target.wall_ms)
                        is_moving = True
                calls, node.calls_to_peers = node.calls_to_peers, []
                for call in calls:
                    target = self.nodes[call.peer]
                    target.runtime.at(target.now_ns, target.wall_ms).peer_message(name, call.payload)
                    is_moving = True

    def leave_to(self, owner: str) -> None:
        """Makes one node the only host of the till, and tells the other nodes."""
        for name, node in self.nodes.items():
            if name != owner:
                node.lose(self.hosts[name])
                node.runtime.remote_offers_changed({owner: self.nodes[owner].runtime.reports.offers()})
                node.runtime.peer_up(owner)
                self.nodes[owner].runtime.peer_up(name)

    def advance(self, ms: int) -> None:
        for node in self.nodes.values():
            node.advance(ms)
        self.deliver()

    def call(self, name: str, *, operation: str = "", timeout_ms: int = 30_000) -> int:
        extra = CallExtra({OPERATION_METADATA: operation}, None) if operation else None
        call = self.nodes[name].call(TILL, "echo", extra=extra, timeout_ms=timeout_ms)
        self.deliver()
        return call

    def add(self, name: str, text: str, *, operation: str = "", timeout_ms: int = 30_000) -> int:
        """A call that adds a letter to the state; its host answers at once."""
        call = self.call(name, operation=operation, timeout_ms=timeout_ms)
        answer(self.hosts[name], text)
        self.deliver()
        return call

    def seen(self, name: str) -> str:
        entry = self.nodes[name].replica.read(TILL_KEY)
        return "" if entry is None else opaque.from_plain(opaque.current(entry.store)).data.decode()


def answer(host: Host, text: str, did: Any = None) -> None:
    """Answers the pending turns by appending a text to the state that the host was sent."""
    for turn in host.take():
        state = host.updates[-1].opaque
        assert state is not None
        after = OpaqueState("t", state.data + text.encode())
        host.updates.append(host.updates[-1]._replace(opaque=after))
        host.answer([(turn.number, TYPE_URL, after.data, TurnEffects(state=after) if did is None else did)], [])
