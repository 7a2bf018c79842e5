"""Three nodes of one system, whose counters are checked against a ledger."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Final

from benchmarks import lan
from benchmarks.beside_pekko import meters
from benchmarks.beside_pekko.ledger import Ledger
from benchmarks.beside_pekko.node import DURABLE, Load, Node, Outcome
from benchmarks.beside_pekko.settings import Setting
from benchmarks.processes import Children, Machine
from benchmarks.systems.base import NODES

POLL_S: Final = 0.05

# Reading all keys takes about as long as merging them, so the clock stops when a random sample of this size is right.
_SAMPLE_KEYS: Final = 200

# Polling reads one key at a time while it finds wrong values, so that it does not slow down the nodes.
_POLL_GROWTH: Final = 4


class Cluster:
    """Running nodes. No method has a timeout, because the round has one.

    Attributes:
        warmed: the names of the warm-ups that these processes have had.
        sets: the expected elements of each set.
    """

    def __init__(self, setting: Setting, machines: Sequence[Machine], nodes: Sequence[Node]) -> None:
        self.setting: Final = setting
        self.machines: Final = machines
        self.nodes: Final = nodes
        self.ledger: Final = Ledger()
        self.sets: Final[dict[str, set[str]]] = {}
        self.warmed: Final[set[str]] = set()

    def read_meters(self) -> meters.Reading:
        """Returns the totals of all nodes."""
        return meters.read([node.pid for node in self.nodes])

    async def apply(self, node: Node, load: Load) -> Outcome:
        """Applies a load at a node, and records it in the ledger."""
        outcome = await node.apply(load)
        self.ledger.record(load, outcome.increments)
        return outcome

    async def converged(self, prefix: str, nodes: Sequence[Node], expected: Sequence[int] = ()) -> meters.Reading:
        """Waits until the nodes have the ledger's value of every counter with a prefix, or else the expected value.

        Polls a sample, and then checks all counters. If some are wrong, it polls those and checks again. Returns the
        reading from just before the check that passed.
        """
        expected = expected or self.ledger.values(prefix)
        sample = random.sample(range(len(expected)), min(_SAMPLE_KEYS, len(expected)))
        pending = [sample] * len(nodes)
        while True:
            await asyncio.gather(*(_poll(node, prefix, pending[at], expected) for at, node in enumerate(nodes)))
            reading = self.read_meters()
            found = await asyncio.gather(*(node.read_all(prefix, len(expected)) for node in nodes))
            pending = [[number for number, value in enumerate(values) if value != expected[number]] for values in found]
            if not any(pending):
                return reading

    async def sets_converged(self) -> None:
        """Waits until all nodes have the expected elements in every set."""
        for key, expected in self.sets.items():
            for node in self.nodes:
                while await node.elements(key) != expected:  # noqa: ASYNC110 - the state is in another process
                    await asyncio.sleep(10 * POLL_S)

    async def settled(self) -> None:
        """Waits until all nodes are members, and have stored what they show. A durable write waits for that."""
        for node in self.nodes:
            await has_members(node, len(self.nodes))
            await node.increment(f"{DURABLE}barrier", "local")


async def has_members(node: Node, count: int) -> None:
    """Waits until a node sees exactly this many members."""
    while await node.members() != count:  # noqa: ASYNC110 - the state is in another process
        await asyncio.sleep(POLL_S)


@contextlib.asynccontextmanager
async def running(setting: Setting, scratch: Path, *, is_durable: bool) -> AsyncIterator[Cluster]:
    """Starts a cluster on new machines, and removes it afterwards."""
    with lan.machines(NODES) as machines, Children(scratch) as children:
        for machine in machines:
            lan.limit_tcp_backoff(machine)
        nodes = [setting.node(children, machine, is_durable=is_durable) for machine in machines]
        try:
            await nodes[0].start(None)
            await asyncio.gather(*(node.start(nodes[0]) for node in nodes[1:]))
            cluster = Cluster(setting, machines, nodes)
            await cluster.settled()
            yield cluster
        finally:
            for node in nodes:
                await node.kill()


async def _poll(node: Node, prefix: str, numbers: Sequence[int], expected: Sequence[int]) -> None:
    """Waits until a node has shown the expected value of each of these counters."""
    count = 1
    while numbers:
        asked = numbers[:count]
        values = await node.read([f"{prefix}{number}" for number in asked])
        wrong = [number for number, value in zip(asked, values, strict=True) if value != expected[number]]
        numbers = [*wrong, *numbers[count:]]
        count = 1 if wrong else min(count * _POLL_GROWTH, _SAMPLE_KEYS)
        if wrong:
            await asyncio.sleep(POLL_S)
