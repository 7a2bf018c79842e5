"""Three bare voters (see `bare`), each with a host of the same actor, which has a history.

No node knows the other nodes' hosts, so each activates the actor when called, and the activations keep preempting each
other. Each call emits events and also stores them in the state; at the end the history and the state must match.
Sometimes a node dies permanently, and data that only it held is lost.
"""

import json
from collections.abc import Callable
from typing import Any, Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.messages import CallerId, HostId, Outgoing, TurnEffects
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.reading import events_after
from crdtmesh.runtime.state.history.recording import Emitted
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from crdtmesh.testing.cluster.world.store_image import StoreImage
from simulations.blackbox.bare import TIMEOUT_MS, BareMesh, BareNode, Call

LEDGER: Final = ActorAddress("shop", "ledger")
KEY: Final = EntryKey("shop", "ledger", "LWWRegister")
WRITE: Final = "write"

# The most events of one call. Enough to reach each stage of archiving (parts, then a block) within one run.
EVENTS_MAX: Final = 24

_CALLER: Final = CallerId(1)
_HOST: Final = HostId(1)
_ALL: Final = 1 << 20


class LedgerNode(BareNode):
    """A node with an actor host whose handler returns at once."""

    def __init__(self, name: str, mesh: LedgerMesh, disk: StoreImage) -> None:
        super().__init__(name, mesh, disk)
        definition = ActorDefinition(
            address=LEDGER, is_stateful=True, actions=frozenset({WRITE}), history_ms=86_400_000
        )
        self.runtime.at(mesh.now_ns, self.wall_ms).host_connected(_HOST, [definition], keeps_state=False)

    def submit(self, call: Call) -> None:
        """Submits a client's call to this node."""
        number = len(self.calls)
        self.calls[number] = call
        invocation = (number, LEDGER, WRITE, "", str(call.value).encode(), TIMEOUT_MS, None)
        self.runtime.at(self._mesh.now_ns, self.wall_ms).invoke(_CALLER, [invocation])

    def work(self, taken: Outgoing) -> None:
        """Runs turns, each of which appends its events to the state."""
        for _, columns in taken.hosts:
            states = {update.actor: update.opaque for update in columns.states}
            for turn, actor, payload in zip(columns.turns, columns.actors, columns.payloads, strict=True):
                state = states[actor]
                before = json.loads(state.data) if state is not None and state.data else []
                events = json.loads(payload)
                after = OpaqueState("t", json.dumps([*before, *events]).encode())
                did = TurnEffects(state=after, events=[Emitted(event, "", b"") for event in events])
                self.runtime.host_answered(_HOST, [(turn, "", b"1", did)])

    def be_ahead(self, ahead_ns: int) -> None:
        """Sets how far the node's wall clock is ahead."""
        self._ahead_ms = ahead_ns // MILLISECOND_NS

    def held(self) -> list[str]:
        """Returns the events that the handler stored in the actor's state."""
        entry = self.replica.read(KEY)
        state = None if entry is None else opaque.from_plain(opaque.current(entry.store))
        return json.loads(state.data) if state is not None and state.data else []

    def history_events(self) -> list[str]:
        """Returns the events in the actor's history."""
        return [event.name for _, event in events_after(self.replica, KEY, 0, most=_ALL).events]


class LedgerMesh(BareMesh):
    """Three voters, one of which may die."""

    nodes: dict[str, LedgerNode]  # type: ignore[assignment]

    def _start(self, name: str, disk: StoreImage) -> LedgerNode:
        return LedgerNode(name, self, disk)

    def _steps(self) -> dict[Callable[[], None], int]:
        return {**super()._steps(), self._die: 1}

    def _call(self) -> None:
        events = [f"{self.step}.{number}" for number in range(self.rng.randint(1, EVENTS_MAX))]
        self._send(self.rng.choice(list(self.nodes)), Call(json.dumps(events), None, "", self.step))

    def _die(self) -> None:
        if len(self.nodes) == 3:
            self.die(self.rng.choice(list(self.nodes)))

    # --- steps for scenarios

    def emit(self, name: str, count: int) -> None:
        """Makes a call that emits `count` events, and delivers all messages without advancing time."""
        self.step += 1
        events = [f"{self.step}.{number}" for number in range(count)]
        self._send(name, Call(json.dumps(events), None, "", self.step))
        self.arrive()

    def die(self, name: str) -> None:
        """Kills a node permanently. The other nodes are still a majority."""
        for peer in [peer for peer in self.nodes if peer != name]:
            self._part(name, peer)
        for call in self.nodes.pop(name).calls.values():
            call.outcome = call.outcome or Outcome.UNKNOWN
        self._cut = {pair for pair in self._cut if name not in pair}

    def end(self) -> list[str]:
        """Heals all partitions, lets all calls finish and returns the violations."""
        for pair in [tuple(sorted(pair)) for pair in sorted(self._cut, key=sorted)]:
            self._join(*pair)
        self.settle()
        first, *others = self.nodes.values()
        held = first.held()
        failures = [f"{node.name} holds different events from {first.name}" for node in others if node.held() != held]
        failures += [_difference(node) for node in self.nodes.values() if node.history_events() != node.held()]
        for call in self.history:
            events: list[Any] = json.loads(str(call.value))
            count = sum(event in held for event in events)
            if isinstance(call.outcome, str) and call.outcome == "" and count < len(events):
                failures.append(f"step {call.began} was acknowledged, but {len(events) - count} of its events are lost")
            if call.outcome is Outcome.NOT_APPLIED and count:
                failures.append(f"step {call.began} was refused, but {count} of its events are stored")
        return failures


def _difference(node: LedgerNode) -> str:
    held, history_events = node.held(), node.history_events()
    place = next(
        (at for at, pair in enumerate(zip(held, history_events, strict=False)) if pair[0] != pair[1]),
        len(history_events),
    )
    actual = history_events[place] if place < len(history_events) else "nothing"
    return f"the state of {node.name} has {len(held)} events, but its history has {actual} at position {place + 1}"


def ledger_history(seed: int) -> list[str]:
    """Runs the history of a seed and returns its violations."""
    return LedgerMesh(seed).run()
