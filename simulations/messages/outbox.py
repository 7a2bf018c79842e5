"""The outbox of a stateless actor, and subscribers whose handlers are not idempotent.

| actor | state | does | where |
|---|---|---|---|
| `kiosk` | none | publishes a number, and requests a durable call of `archive` | the node that the client names |
| `books` | opaque | listens in order, and appends each number to a list | its owner |
| `archive` | opaque | appends each number to a list | the first node only, so it often has no host |

Each acknowledged number must be in both lists exactly once. In `books`, the numbers of one publishing node must be in
order, also across that node's restarts.
"""

import random
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from crdtmesh.common.levels import NODE_METADATA
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action, listens
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import WALL_BASE_MS, MachineClock
from crdtmesh.wire import payloads
from simulations.clients.workload import SYSTEM
from simulations.messages.clients import NodeClient
from simulations.messages.conditions import Conditions, stored_messages
from simulations.messages.listeners import WAITED_NS
from simulations.world.node import SimulatedNode
from simulations.world.workloads import Workload

TOPIC: Final = "sales"
KIOSK: Final = ActorAddress(SYSTEM, "kiosk")
BOOKS: Final = "books"
ARCHIVE: Final = "archive"
TIMEOUT_MS: Final = 10_000

# `keep=True` would read the real clock, and the host's simulated clock may be an hour ahead.
DUE_AT_ONCE: Final = datetime.fromtimestamp(WALL_BASE_MS / 1_000, UTC)


@dataclass(slots=True)
class Sale:
    """One call of the publishing actor `kiosk`. `acknowledged_ns` is None unless the client got a reply."""

    node: str
    invoked_ns: int
    is_in_mesh: bool
    acknowledged_ns: int | None = None
    is_refused: bool = False


class OutboxWork(Workload):
    """The outbox workload: clients of a stateless actor that publishes and makes durable calls, and the checks."""

    def __init__(self, conditions: Conditions) -> None:
        self._conditions = conditions
        self._scheduler = conditions.scheduler
        self._sales: list[Sale] = []
        # By node and number: when the node first had the message, and when the subscriber `books` last ran for it
        # there.
        self._arrived_ns: dict[tuple[str, int], int] = {}
        self._booked: dict[int, tuple[str, int]] = {}
        self._clients = [
            NodeClient(conditions, ("kiosk", number), self._sell) for number in range(conditions.plan.clients)
        ]
        conditions.sample(self._note_arrivals)

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Adds the actors to a host."""
        work = self

        class Kiosk:
            @action
            def sell(self, ctx: Context[Any], number: int) -> None:
                ctx.broadcast(TOPIC, number, keep=True)
                ctx.effect(ARCHIVE, "deposit", number, at=DUE_AT_ONCE)

        class Books:
            @listens(TOPIC, in_order=True)
            def book(self, ctx: Context[Any], number: int) -> None:
                ctx.state["numbers"] = [*ctx.state.get("numbers", []), number]
                work._booked.setdefault(number, (node, work._scheduler.now_ns))

        class Archive:
            @action
            def deposit(self, ctx: Context[Any], number: int) -> None:
                ctx.state["numbers"] = [*ctx.state.get("numbers", []), number]

        system.actor(KIOSK.name)(Kiosk)
        system.actor(BOOKS, state=dict)(Books)
        if node == self._conditions.mesh.names[0]:
            system.actor(ARCHIVE, state=dict)(Archive)

    async def _sell(self, node: SimulatedNode, pending: PendingCalls) -> None:
        sale = Sale(node.name, self._scheduler.now_ns, self._conditions.is_member(node))
        type_url, payload = payloads.encode(len(self._sales))
        self._sales.append(sale)
        invoke = partial(pending.invoke, KIOSK, "sell", type_url=type_url, payload=payload, timeout_ms=TIMEOUT_MS)
        reply = await invoke(extra=CallExtra({NODE_METADATA: node.name}, None))
        if isinstance(reply, CallFailure):
            sale.is_refused = reply.outcome is Outcome.NOT_APPLIED
        else:
            sale.acknowledged_ns = self._scheduler.now_ns

    def _note_arrivals(self) -> None:
        for node in self._conditions.ready():
            for group, message in stored_messages(node):
                if group.actor.name == BOOKS:
                    number = payloads.decode(message.type_url, message.payload)
                    self._arrived_ns.setdefault((node.name, number), self._scheduler.now_ns)

    def start(self) -> None:
        """Starts the clients."""
        for client in self._clients:
            client.start()

    def stop(self) -> None:
        """Stops the clients."""
        for client in self._clients:
            client.stop()

    def lost(self, node: SimulatedNode) -> None:
        """Ends the calls at a node that has crashed."""
        for client in self._clients:
            client.lost(node)

    def unfinished(self) -> list[str]:
        """Returns the acknowledged work that has not run yet."""
        return list(self._missing())[:3] if self._conditions.is_whole else []

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the broken guarantees."""
        found = [*self._missing(), *self._surplus(), *self._disordered()]
        return [f"outbox: {text}" for text in found[:5]]

    def counted(self) -> Mapping[str, int]:
        """Returns counts for the report."""
        return {"outbox.checked": len(self._acknowledged())}

    def _acknowledged(self) -> dict[int, Sale]:
        sales = enumerate(self._sales)
        return {n: sale for n, sale in sales if sale.acknowledged_ns and self._is_checked(sale)}

    def _is_checked(self, sale: Sale) -> bool:
        return sale.is_in_mesh and self._conditions.has_lasted(sale.node, sale.invoked_ns)

    def _lists(self) -> Iterator[tuple[str, list[int]]]:
        for node in self._conditions.ready()[:1]:  # another check ensures that all nodes hold the same
            for actor in (BOOKS, ARCHIVE):
                view = node.replica.read(EntryKey(SYSTEM, actor, OPAQUE_TYPE))
                state = opaque.NO_STATE if view is None else opaque.from_plain(opaque.current(view.store))
                yield actor, payloads.decode(state.type_url, state.data).get("numbers", []) if state.type_url else []

    def _missing(self) -> Iterator[str]:
        for actor, numbers in self._lists():
            for number in sorted(self._acknowledged().keys() - set(numbers)):
                yield f"sale {number} was acknowledged by {self._sales[number].node} and is missing in {actor}"

    def _surplus(self) -> Iterator[str]:
        for actor, numbers in self._lists():
            for number, count in Counter(numbers).items():
                if count > 1 and self._is_checked(self._sales[number]):
                    yield f"sale {number} was applied {count} times in {actor}"
                if self._sales[number].is_refused:
                    yield f"sale {number} was refused as not applied, but is in {actor}"

    def _disordered(self) -> Iterator[str]:
        numbers, sales = dict(self._lists()).get(BOOKS, []), self._acknowledged()
        ordered = [number for number in numbers if number in sales]
        for index, early in enumerate(ordered):
            for late in ordered[:index]:
                is_before = (sales[early].acknowledged_ns or 0) <= sales[late].invoked_ns
                if is_before and sales[early].node == sales[late].node and not self._may_overtake(late, early):
                    yield f"{BOOKS} received message {late} of {sales[late].node} before {early}"

    def _may_overtake(self, late: int, early: int) -> bool:
        """A message may go first if it has waited 15 s for an earlier message that its node did not have."""
        node, booked_ns = self._booked[late]
        had_earlier = self._arrived_ns.get((node, early), booked_ns) < self._arrived_ns.get((node, late), 0)
        return not had_earlier and booked_ns - self._sales[late].invoked_ns >= WAITED_NS
