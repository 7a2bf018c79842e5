"""Subscribing actors: each durable message whose turn took effect reaches every subscriber, in order if requested.

| actor | state | does |
|---|---|---|
| `desk` | replicated | publishes a number, and adds it to its state |
| `bills` | replicated | listens in order, and adds each number to its state |
| `post` | none | listens; its hosts share the messages; concurrent in some runs |

Some numbers are rejected at their first attempt. The desk's final state says which messages were published, because
each message was written in the same event.
"""

import random
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.messages.order import MISSING_NS_MAX
from crdtmesh.runtime.topics.message_blocks import head_of
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action, listens
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler, SeedStreams
from simulations.clients.history import History, Outcome
from simulations.clients.thinking import ThinkingClient
from simulations.clients.workload import SYSTEM
from simulations.flows.endpoint import FlowEndpoint, Nodes
from simulations.flows.history import Flow, Part
from simulations.runs.plan import MessagePlan
from simulations.world.faults import DRIFT_PPM_MAX
from simulations.world.hosts import HandlerFailed
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace
from simulations.world.workloads import Workload

TOPIC: Final = "orders"
DESK: Final = ActorAddress(SYSTEM, "desk")
BILLS: Final = "bills"
POST: Final = "post"
SET: Final = "ORSet"

# Each subscriber rejects every Nth message once. With ordered delivery, that delays later messages by a second.
REJECTED_EVERY: Final = {BILLS: 50, POST: 5}

# Rejections of one message on all nodes together. Their backoffs add up to 31 s, which ends within the settle time.
REJECTIONS_MAX: Final = 5

POLL_NS: Final = 200 * MILLISECOND_NS

# The minimum true time that a message waits for an earlier message, allowing for a fast clock.
WAITED_NS: Final = MISSING_NS_MAX * 1_000_000 // (1_000_000 + DRIFT_PPM_MAX)


@dataclass(frozen=True, slots=True)
class Taken:
    """A successful run of a subscriber's handler.

    Attributes:
        actor: the subscriber's name.
        number: the number in the message.
        node: the node whose host ran the handler.
        run: how many earlier processes that node has had.
        at_ns: the virtual time of the run.
    """

    actor: str
    number: int
    node: str
    run: int
    at_ns: int


class MessageWork(Workload):
    """The workload of durable messages: clients that publish through an actor, and the subscribing actors.

    Attributes:
        taken: the successful handler runs, in order.
    """

    def __init__(
        self,
        plan: MessagePlan,
        mesh: Nodes,
        *,
        scheduler: Scheduler,
        streams: SeedStreams,
        trace: Trace,
        history: History,
        is_concurrent: bool = False,
    ) -> None:
        self._is_concurrent = is_concurrent
        self.taken: list[Taken] = []
        self._plan = plan
        self._mesh = mesh
        self._scheduler = scheduler
        self._history = history
        self._rejected: Counter[tuple[str, int, str]] = Counter()
        self._rejected_in_all: Counter[tuple[str, int]] = Counter()
        self._runs: Counter[str] = Counter()
        # Operation ids of the messages that each node holds, and of those that each node process has dropped.
        self._there: dict[str, set[bytes]] = {}
        self._gone: dict[tuple[str, int], set[bytes]] = {}
        self._returned: list[str] = []
        self._endpoint = FlowEndpoint(mesh, scheduler=scheduler, trace=trace)
        self._flows: list[Flow] = []
        self._clients = [
            _Publisher(plan, mesh, streams.stream("messages", number), scheduler, self._endpoint, self._flows)
            for number in range(plan.clients)
        ]

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Declares the actors on a host."""
        del rng, clock
        work = self

        class Desk:
            @action(name=Part.BEGIN)
            def begin(self, ctx: Context[Any], number: int) -> None:
                ctx.state.add(str(number))
                ctx.broadcast(TOPIC, number, keep=True)
                work.note(DESK.name, number, node)

        class Bills:
            @listens(TOPIC, in_order=True)
            def bill(self, ctx: Context[Any], number: int) -> None:
                work.take(BILLS, number, node)
                ctx.state.add(str(number))

        class Post:
            @listens(TOPIC)
            async def send(self, ctx: Context[Any], number: int) -> None:
                del ctx
                work.take(POST, number, node)

        system.actor(DESK.name, state=SET)(Desk)
        system.actor(BILLS, state=SET)(Bills)
        system.actor(POST, concurrent=self._is_concurrent)(Post)

    def publish(self, node: str) -> None:
        """Publishes a message at a node, for a directed run."""
        flow = Flow(number=len(self._flows), node=node, actor=DESK, invoked_ns=self._scheduler.now_ns)
        self._flows.append(flow)
        self._endpoint.submit(flow, lambda _: None)

    def take(self, actor: str, number: int, node: str) -> None:
        """Delivers a message to a subscriber, which rejects some messages at first.

        Raises:
            HandlerFailed: the message must be redelivered.
        """
        if number % REJECTED_EVERY[actor] == 0:
            self._rejected[actor, number, node] += 1
            is_due = self._rejected[actor, number, node] <= (self._plan.rejections if actor == POST else 1)
            if is_due and self._rejected_in_all[actor, number] < REJECTIONS_MAX:
                self._rejected_in_all[actor, number] += 1
                raise HandlerFailed("drawn")
        self.note(actor, number, node)

    def note(self, actor: str, number: int, node: str) -> None:
        """Records a successful run of a handler."""
        self.taken.append(Taken(actor, number, node, self._runs[node], self._scheduler.now_ns))

    def start(self) -> None:
        """Starts the clients."""
        for client in self._clients:
            client.start()
        self._poll()

    def _poll(self) -> None:
        """Checks that a message that a node has removed is never stored there again."""
        for name, node in self._mesh.nodes.items():
            if node.is_ready:
                there = {head_of(element)[1] for view in _blocks(node) for element in view.store.keys}
                gone = self._gone.setdefault((name, self._runs[name]), set())
                self._returned += [
                    f"a message was redelivered to {name} after its acknowledgement" for _ in there & gone
                ]
                gone |= self._there.get(name, set()) - there
                self._there[name] = there
        self._scheduler.after(POLL_NS, self._poll)

    def stop(self) -> None:
        """Stops the clients."""
        for client in self._clients:
            client.stop()

    def lost(self, node: SimulatedNode) -> None:
        """Ends the calls at a node whose process has ended, and forgets which messages it held."""
        self._runs[node.name] += 1
        self._there.pop(node.name, None)
        self._endpoint.lost(node)

    def unfinished(self) -> list[str]:
        """Returns the messages that are still in flight."""
        if any(flow.outcome is Outcome.OPEN for flow in self._flows):
            return ["a publish call has no reply yet"]
        # A node that is still down may have the only copy of a listener's state, or be needed for a majority.
        return self._lost()[:3] if len(self._mesh.nodes) == len(self._mesh.names) else []

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the violated guarantees."""
        failures = [
            f"kept messages: {text}" for text in (*self._lost()[:5], *self._disordered()[:5], *self._returned[:5])
        ]
        if was_fault_free:
            counts = Counter((each.actor, each.number) for each in self.taken)
            failures += [
                f"fault_free: {actor} received message {n} {count} times"
                for (actor, n), count in counts.items()
                if count > 1
            ]
        return failures

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        return {"message.published": len(self._flows), "message.taken": len(self.taken)}

    def _published(self) -> set[int]:
        """Returns the messages whose publishing turn took effect."""
        return set().union(*(_numbers(node, DESK.name) for node in self._mesh.nodes.values() if node.is_ready))

    def _lost(self) -> list[str]:
        """Returns the messages that a subscriber never received, or that are missing from its state."""
        published, now_ns = self._published(), self._scheduler.now_ns
        took = {(each.actor, each.number): each for each in self.taken}
        lost = [
            f"{actor} never received message {n}"
            for n in sorted(published)
            for actor in (BILLS, POST)
            if (actor, n) not in took
        ]
        for node in self._mesh.nodes.values():
            missing = published - _numbers(node, BILLS) if node.is_ready else ()
            lost += [
                f"message {n} is not in the state of {BILLS} on {node.name}"
                for n in sorted(missing)
                if (at := took.get((BILLS, n))) and not self._history.wipes_between(at.node, at.at_ns, now_ns)
            ]
        return lost

    def _disordered(self) -> list[str]:
        """Returns the messages of one node that were taken out of order, also across restarts that kept its disk.

        A message that has waited long for an earlier message may go first.
        """
        published = self._published()
        first: dict[int, tuple[int, Taken]] = {}
        for place, each in enumerate(self.taken):
            if each.actor == BILLS:
                first.setdefault(each.number, (place, each))
        last: dict[str, Taken] = {}
        found = []
        for each in self.taken:
            if each.actor != DESK.name or each.number not in published or each.number not in first:
                continue
            before = last.get(each.node)
            if before is not None and self._history.wipes_between(each.node, before.at_ns, each.at_ns):
                before = None
            has_waited = first[each.number][1].at_ns - each.at_ns >= WAITED_NS
            if before is not None and first[before.number][0] > first[each.number][0] and not has_waited:
                found.append(f"{BILLS} received message {each.number} of {each.node} before {before.number}")
            last[each.node] = each
        return found


def _blocks(node: SimulatedNode) -> Iterator[EntryView]:
    views = (node.replica.read(key) for key in node.replica.message_blocks())
    return (view for view in views if view is not None)


def _numbers(node: SimulatedNode, actor: str) -> set[int]:
    view = node.replica.read(EntryKey(SYSTEM, actor, SET))
    value = None if view is None else view.value()
    return {int(str(number)) for number in value} if isinstance(value, tuple | list) else set()


class _Publisher(ThinkingClient):
    """One client, which publishes one message after the other."""

    def __init__(
        self,
        plan: MessagePlan,
        mesh: Nodes,
        rng: random.Random,
        scheduler: Scheduler,
        endpoint: FlowEndpoint,
        flows: list[Flow],
    ) -> None:
        super().__init__(plan, mesh, rng=rng, scheduler=scheduler)
        self._endpoint = endpoint
        self._flows = flows

    def _call(self) -> None:
        flow = Flow(number=len(self._flows), node=self._node, actor=DESK, invoked_ns=self._scheduler.now_ns)
        self._flows.append(flow)
        self._endpoint.submit(flow, self._think)
