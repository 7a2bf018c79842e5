"""A sweep that restarts or partitions each node at each step of growing from one node to three.

Clients write at all nodes before, during and after the fault, and keep their own ledger.
"""

import asyncio
import contextlib
import itertools
import random
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action, listens
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.clocks import MachineClock
from simulations.blackbox.actors import ELEMENTS, TALLY, Tally
from simulations.blackbox.clients import Invocation
from simulations.blackbox.simulated import SimulatedMesh
from simulations.clients.workload import SYSTEM
from simulations.joins.transfers import SlowJoin, open_join
from simulations.runs.stories import play
from simulations.world.node import SimulatedNode
from simulations.world.partitions import around
from simulations.world.workloads import Workload

NODES: Final = ("n1", "n2", "n3")
_TRANSFER_S: Final = 4
_OUTAGE_S: Final = 12
_TIMEOUT_S: Final = 2.0
_COMMIT_S: Final = 0.05
_STEP_S: Final = 0.0005
_TOPIC: Final = "sales"

_ACCOUNT: Final = ActorRef(SYSTEM, "account", TALLY)
_BOOKS: Final = ActorRef(SYSTEM, "main", "books")
_TILL: Final = ActorRef(SYSTEM, "till", "")
# Concurrent writes of these may be lost by design, so only the writes from before the growth must stay.
_WITHOUT_MAJORITY: Final = (ActorRef(SYSTEM, "cart", ""), ActorRef(SYSTEM, "prices", ""))

STEPS: Final[Mapping[str, Callable[[SimulatedNode], object]]] = {
    "links": lambda node: "n1" in node.replica.lease.linked_peers(),
    "has_data": lambda node: any(node.replica.keys(SYSTEM, "order-", "LWWRegister")),
    "has_list": lambda node: "n1" in node.replica.voter_list().voters,
    "registers": lambda node: node.name in node.replica.voter_list().voters,
    "counts": lambda node: node.name in node.replica.voter_list().voters and node.replica.is_reconciled,
}
"""The steps of a new node, each with the check that the node has reached it."""


class Case(NamedTuple):
    """A fault that hits `nodes` as soon as a new node reaches a step.

    Attributes:
        fault: "restart", "partition", or "late_third": a restart during which n3 starts for the first time.
        expected_nodes: the setting of the new nodes.
    """

    step: str
    fault: str
    nodes: tuple[str, ...]
    expected_nodes: int

    def __str__(self) -> str:
        return f"{self.step}-{self.fault}-{'+'.join(self.nodes)}-expecting-{self.expected_nodes}"


_FAULTS: Final = (
    *((fault, (node,)) for fault in ("restart", "partition") for node in NODES),
    ("restart", NODES),
    ("late_third", ("n1",)),
)
CASES: Final = [Case(step, *fault, expected) for step, fault, expected in itertools.product(STEPS, _FAULTS, (0, 3))]


class _Books(Tally):
    @listens(_TOPIC)
    def book(self, ctx: Context[Any], element: str) -> None:
        ctx.state[ELEMENTS] = [*ctx.state.get(ELEMENTS, []), element]


class _Till:
    @action
    def add(self, ctx: Context[Any], element: str) -> None:
        ctx.state.add(element)
        ctx.broadcast(_TOPIC, element, keep=True)

    @action
    def note(self, ctx: Context[Any], element: str) -> list[str]:
        ctx.state.add(element)
        return sorted(ctx.state)


class _Shop(Workload):
    """The actors, and the ledger of their acknowledged writes."""

    def __init__(self) -> None:
        self._acknowledged: dict[ActorRef, set[str]] = {}
        self._numbers = itertools.count()

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        del node, rng, clock
        system.actor("cart", state=dict, write="local")(Tally)
        system.actor("prices", state=dict, placement="available")(Tally)
        system.actor("books", state=dict, unnamed=True)(_Books)
        system.actor("till", state="ORSet")(_Till)  # a CRDT actor runs at the node that is called

    async def open(self, client: SimulatedMesh) -> None:
        for actor in (_ACCOUNT, _BOOKS, *_WITHOUT_MAJORITY):
            await client.invoke("n1", actor, Invocation("add", "old", _TIMEOUT_S))
            self._acknowledged[actor] = {"old"}

    async def sell(self, client: SimulatedMesh) -> None:
        actors = (_ACCOUNT, _TILL, *_WITHOUT_MAJORITY)
        await asyncio.gather(*[self._write(client, node, actor) for node in NODES for actor in actors])

    async def write_in_turn(self, node: str, client: SimulatedMesh) -> None:
        """Writes while nobody else does, so that even the actors without a majority may lose nothing."""
        element = f"{node}-{next(self._numbers)}"
        call = Invocation("add", element, _OUTAGE_S)
        await asyncio.gather(*[client.invoke(node, actor, call) for actor in _WITHOUT_MAJORITY])
        for actor in _WITHOUT_MAJORITY:
            self._acknowledged[actor].add(element)

    async def _write(self, client: SimulatedMesh, node: str, actor: ActorRef) -> None:
        element = f"{node}-{next(self._numbers)}"
        with contextlib.suppress(CallError):
            await client.invoke(node, actor, Invocation("add", element, _TIMEOUT_S))
            if actor not in _WITHOUT_MAJORITY:
                self._acknowledged[_BOOKS if actor == _TILL else actor].add(element)

    async def losses(self, client: SimulatedMesh) -> list[str]:
        found = []
        for actor, elements in self._acknowledged.items():
            if lost := elements.difference(await client.invoke("n1", actor, Invocation("show", None, 10.0))):
                found.append(f"growth: {actor.parent or actor.name} has lost {sorted(lost)}")
        return found


def grow(case: Case, seed: int) -> list[str]:
    """Runs one case, and returns its violations."""
    with open_join(seed, _TRANSFER_S, nodes=len(NODES)) as story:
        shop = _Shop()
        story.cluster.workloads.append(shop)
        story.begin("n1")
        story.callers.clear()
        play(story.run, shop.open)
        story.expected_nodes = case.expected_nodes
        story.start(*(NODES[1:2] if case.fault == "late_third" else NODES[1:]))
        _await_step(story, case.step)
        if case.step == "links":  # until that is on its disk, a new node cannot know of the cluster after a restart
            story.run.advance(_COMMIT_S)
        _disrupt(story, case, partial(play, story.run, shop.sell))
        violations = story.finish()
        story.run.advance(_OUTAGE_S)
        return violations + play(story.run, shop.losses)


def return_behind(node: str, seed: int) -> list[str]:
    """A member returns after it has missed the orders, and its actors move back while it fetches them."""
    with open_join(seed, _TRANSFER_S, nodes=len(NODES)) as story:
        shop = _Shop()
        story.cluster.workloads.append(shop)
        story.callers.clear()
        others = [name for name in NODES if name != node]
        story.start(*NODES)
        story.run.advance(5)
        play(story.run, shop.open)
        story.run.advance(1)
        story.cluster.crash(node, wipe=False)
        story.run.advance(_OUTAGE_S)
        story.begin(*others)
        play(story.run, partial(shop.write_in_turn, others[0]))
        story.run.advance(1)
        story.start(node)
        story.run.advance(0.2)
        story.require(story.share(node) < 1, "the transfer was too quick for the story")
        play(story.run, partial(shop.write_in_turn, node))
        story.run.advance(_OUTAGE_S)
        return story.violations + play(story.run, shop.losses)


def sell_without_source(seed: int) -> object:
    """A sale's message times out at a node whose transfer was interrupted. Returns the till's state after a note."""

    async def sell_and_note(client: SimulatedMesh) -> object:
        with contextlib.suppress(CallError):
            await client.invoke("n2", _TILL, Invocation("add", "sale", _TIMEOUT_S))
        await asyncio.sleep(1)
        return await client.invoke("n2", _TILL, Invocation("note", "note", _TIMEOUT_S))

    with open_join(seed, _TRANSFER_S, nodes=len(NODES)) as story:
        story.cluster.workloads.append(_Shop())
        story.begin("n1")
        story.start("n2")
        _await_step(story, "has_data")
        story.cluster.crash("n1", wipe=False)
        story.run.advance(_OUTAGE_S)
        return play(story.run, sell_and_note)


def _await_step(story: SlowJoin, step: str) -> None:
    for _ in range(round(10 * _TRANSFER_S / _STEP_S)):
        if any(STEPS[step](node) for name, node in story.cluster.nodes.items() if name != "n1"):
            return
        story.run.advance(_STEP_S)
    story.require(False, f"no new node reaches the step {step}")


def _disrupt(story: SlowJoin, case: Case, sell: Callable[[], None]) -> None:
    """Keeps the first of the case's nodes away. After a restart, it serves clients before its network is back."""
    cluster, (absent, *_) = story.cluster, case.nodes
    paths = around(absent, cluster.names)
    cluster.network.cut(paths)
    if case.fault != "partition":
        for name in case.nodes:
            cluster.crash(name, wipe=False)
    story.start(*[name for name in NODES if name != absent])
    story.run.advance(_OUTAGE_S)
    sell()
    story.start(absent)
    story.run.advance(2)
    sell()
    cluster.network.heal(paths)
    sell()
