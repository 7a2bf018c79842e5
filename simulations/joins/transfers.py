"""A mesh with old orders and slow links, and the checker of the nodes that join it.

While a node lacks the orders of a linked peer, it is neither ready nor a new voter. While the founders are a majority,
every call succeeds. In the end, all nodes are ready, vote and run actors, although the calls never stop writing.
"""

import asyncio
import contextlib
import itertools
import random
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.blackbox.actors import TALLY
from simulations.blackbox.clients import Invocation
from simulations.blackbox.simulated import SimulatedMesh
from simulations.checks.logs import complaints
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import BlackBoxPlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.runs.stories import play
from simulations.world.node import SimulatedNode

TALLIES: Final = ActorAddress(SYSTEM, TALLY)
_ORDER_BYTES: Final = 8_000
_ORDERS_PER_S: Final = 4
_CALL_TIMEOUT_S: Final = 5.0
# A node may miss a peer's data for this long after their link is up, because it polls.
_NOTICE_S: Final = 0.5


class SlowJoin:
    """One scripted run. A transfer from one peer takes about `transfer_s`.

    Attributes:
        callers: the nodes at which each step calls an actor. These calls must succeed.
        expected_nodes: the setting of the new nodes.
    """

    def __init__(self, run: Run, transfer_s: int) -> None:
        self.run = run
        self.cluster = run.cluster
        self.callers = ["n1"]
        self.expected_nodes = run.plan.replication.expected_nodes
        self.violations: list[str] = []
        self._transfer_s = transfer_s
        self._orders = [_order_key(number) for number in range(transfer_s * _ORDERS_PER_S)]
        self._old: tuple[str, ...] = ()
        self._numbers = itertools.count()
        self._tallies: dict[str, int] = {}

    def begin(self, *old: str) -> None:
        """Starts the founders, gives them the orders, and slows down the links."""
        self._old = old
        self.start(*old)
        self.run.advance(5)
        node, rng = self.cluster.nodes[old[0]], random.Random(self.run.plan.seed)
        with node.loop.entered():
            for key in self._orders:
                write = Operation("set", (rng.randbytes(_ORDER_BYTES),))
                node.replica.update(key, [write], ticket=None, wall_ms=node.wall_ms())
            node.engine.wake()
        self.wait_for(lambda: all(self.share(name) == 1 for name in old), "the orders have not spread", checks=False)
        self.run.advance(4)  # the orders are trimmed from the index, so they move by shard transfers like old data
        self.cluster.links.shape = PathShape(bytes_per_s=_ORDER_BYTES * _ORDERS_PER_S)

    def start(self, *names: str) -> None:
        """Starts nodes."""
        old = self.run.plan.replication
        new = replace(old, expected_nodes=self.expected_nodes)
        for name in names:
            self.cluster.replication_options = old if name in self._old else new
            self.cluster.restart(name)
        self.run.advance(0.01)

    def share(self, name: str) -> float:
        """Returns the share of the orders that a node has."""
        replica = self.cluster.nodes[name].replica
        return sum(replica.peek(key) is not None for key in self._orders) / len(self._orders)

    def await_part(self, name: str) -> None:
        """Continues until a node is in the middle of its transfer."""
        self.wait_for(lambda: self.share(name) > 0.15, f"{name} gets no orders")
        self.require(self.share(name) < 1, f"the transfer to {name} was too quick for the story")

    def warnings(self, name: str) -> str:
        """Returns the warnings in a node's status."""
        node = self.cluster.nodes[name]
        status = node.loop.create_task(node.node.status(digests=False))
        self.run.advance(0.1)
        return "\n".join(status.result().warnings)

    def require(self, holds: object, violation: str) -> None:
        """Records a violation unless a condition holds."""
        if not holds:
            self.violations.append(f"joins: at {self.run.scheduler.now_ns / SECOND_NS:.1f} s, {violation}")

    def wait_for(self, is_reached: Callable[[], object], violation: str, *, checks: bool = True) -> None:
        """Calls and checks until a condition holds, or until there is a violation."""
        until_ns = self.run.scheduler.now_ns + (3 * self._transfer_s + 90) * SECOND_NS
        while not (self.violations or is_reached()):
            self.require(self.run.scheduler.now_ns < until_ns, violation)
            behind = [node for node in self.cluster.nodes.values() if checks and self._is_behind(node)]
            self.run.advance(_NOTICE_S)
            for node in filter(self._is_behind, behind):
                self.require(not node.passes_readiness, f"{node.name} is ready without the orders")
                is_new_voter = node.name in node.all_voters() and node.name not in self._old
                self.require(not is_new_voter, f"{node.name} is a voter without the orders")
            play(self.run, self._call_all)

    def finish(self) -> list[str]:
        """Waits until all running nodes have their duties, and returns the violations."""
        for name in list(self.cluster.nodes):
            self.wait_for(partial(self._votes_if_due, name), f"{name} never votes")
            self.wait_for(partial(self._serves, name), f"{name} never gets ready or runs no actors")
        self.callers = list(self.cluster.nodes)
        play(self.run, self._call_all)
        return [*self.cluster.breakages, *self.violations]

    def _is_behind(self, node: SimulatedNode) -> bool:
        if node.loop.is_gone or not node.is_ready or self.share(node.name) == 1:
            return False
        return any(peer in self.cluster.nodes and self.share(peer) == 1 for peer in node.replica.lease.linked_peers())

    def _votes_if_due(self, name: str) -> bool:
        node = self.cluster.nodes[name]
        is_due = name in self.cluster.preferred if self.cluster.voters_max else node.votes
        return not is_due or (name in node.replica.voter_list().voters and node.replica.is_reconciled)

    def _serves(self, name: str) -> bool:
        node = self.cluster.nodes[name]
        if not (node.passes_readiness and self.share(name) == 1):
            return False
        others = [each for each in self.cluster.nodes.values() if each is not node and node.engine.hosts]
        return all(name in each.engine.runtime.instances.remote_offers.nodes(TALLIES) for each in others)

    async def _call_all(self, client: SimulatedMesh) -> None:
        await asyncio.gather(*[self._call(client, node, next(self._numbers)) for node in self.callers])

    async def _call(self, client: SimulatedMesh, node: str, number: int) -> None:
        name = f"tally-{number % 23}"
        expected = self._tallies[name] = self._tallies.get(name, 0) + 1
        try:
            count = await client.invoke(node, ActorRef(SYSTEM, name, TALLY), Invocation("add", "", _CALL_TIMEOUT_S))
        except CallError as error:
            count = repr(error)
        self.require(count == expected, f"call {expected} of {name} at {node} gave {count}")


def _order_key(number: int) -> EntryKey:
    """Puts half of the orders into the internal system, where a real store has a record for each instance.

    They delay the voter list, the announcements and the subscriptions.
    """
    if number % 2:
        return EntryKey(MESH_SYSTEM, f"order\x1f{number}", "LWWRegister")
    return EntryKey(SYSTEM, f"order-{number}", "LWWRegister")


@contextlib.contextmanager
def open_join(seed: int, transfer_s: int, *, expected_nodes: int = 0, **fields: Any) -> Iterator[SlowJoin]:
    """Yields machines that are all off. `fields` change the plan."""
    # Small chunks keep the links' queues as short, in time, as production's chunks do on a real network.
    options = ReplicationOptions(expected_nodes=expected_nodes, repair_chunk_bytes=4_096, repair_chunks_in_flight=1)
    options = replace(options, trim_runs_min=1, trim_interval_ns=SECOND_NS)
    plan = RunPlan(seed=seed, nodes=4, faulty_ns=0, workload=WorkloadPlan(clients=0), replication=options)
    plan = replace(plan, blackbox=BlackBoxPlan(promises=(), clients=0))
    with contextlib.closing(Run(replace(plan, **fields))) as run, complaints(run.cluster.failed):
        yield SlowJoin(run, transfer_s)
