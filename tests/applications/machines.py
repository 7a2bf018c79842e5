"""Lets a simulated cluster start without some of its machines, and gives it so much data that a join takes seconds.

`crdtmesh.testing` offers neither, so this module reaches into it.
"""

import asyncio
import contextlib
import dataclasses
import random
from collections import Counter
from collections.abc import Collection, Iterator
from unittest import mock

from crdtmesh.crdts import Operation
from crdtmesh.node.data.backups import OWN_ROWS
from crdtmesh.node.node import Node
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.testing.cluster import deployment, runs, settling
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from crdtmesh.testing.cluster.world.storage import SimulatedDisk

_BYTES_PER_S = 1_000_000
_ENTRY_BYTES = 50_000


class Machines(deployment.Deployment):
    """A deployment whose `absent` machines stay off until they are added.

    Attributes:
        latest: each machine's latest node, even while it is starting.
    """

    def __init__(self, absent: Collection[str], *arguments) -> None:
        super().__init__(*arguments)
        self.absent = set(absent)
        self.latest: dict[str, Node] = {}
        self._settings = {name: {"expected_nodes": len(self.present)} for name in self.present}

    @property
    def present(self) -> list[str]:
        return [name for name in self._simulation.names if name not in self.absent]

    def add(self, *names: str, **settings) -> None:
        """Starts nodes with empty disks."""
        simulation = self._simulation
        for name in names:
            stream = simulation.streams.stream("new disk", name)
            simulation.machines[name].disk = SimulatedDisk(simulation.scheduler, stream, Counter(), DiskShape())
            self.absent.discard(name)
            self._settings[name] = {"expected_nodes": 0, **settings}
            self.start(name)

    def restore(self, name: str) -> None:
        """Starts a stopped node with default settings on a backup of its disk."""
        state = self._simulation.machines[name].disk.image.state
        for key, rewrite in OWN_ROWS.items():
            if row := rewrite(state.pop(key), name):
                state[key] = row
        self.absent.discard(name)
        self._settings[name] = {"expected_nodes": 0}
        self.start(name)

    async def retire(self, name: str) -> None:
        """Stops a node, and keeps it off."""
        self.absent.add(name)
        self.stop(name)
        while name in self._simulation.processes:
            await self.wait(0.1)

    async def fill(self, transfer_s: int) -> None:
        """Stores old data in the internal system, as a real store has for its instances, and slows the links down."""

        async def write(node: Node) -> None:
            for number in range(transfer_s * _BYTES_PER_S // _ENTRY_BYTES):
                key = EntryKey(MESH_SYSTEM, f"old\x1f{number}", "LWWRegister")
                value = Operation("set", (random.Random(number).randbytes(_ENTRY_BYTES),))
                node.engine.replica.update(key, [value], ticket=None, wall_ms=self._simulation.true_ms())
                node.engine.wake()
                await asyncio.sleep(0.002)

        await settling.at_node(self._simulation, self.present[0], write)
        await self.wait(2)
        self.shape_links(PathShape(bytes_per_s=_BYTES_PER_S))

    def shape_links(self, shape: PathShape) -> None:
        self._simulation.fabric(self._config.link_port).shape = shape

    async def wait(self, duration_s: float) -> None:
        """Lets time pass without skipping it."""
        self._simulation.keep_busy(round((duration_s + 1) * 1e9))
        await asyncio.sleep(duration_s)

    def is_ready(self, name: str) -> bool:
        """The result of /health/ready."""
        if not self.is_working(name):
            return False
        with self._simulation.processes[name].entered():
            return self.latest[name].is_ready

    def node_with(self, config, **options) -> Node:
        self.latest[config.name] = Node(dataclasses.replace(config, **self._settings[config.name]), **options)
        return self.latest[config.name]

    # --- `Deployment`

    def start(self, name: str) -> None:
        if self.node_of(name) not in self.absent:
            super().start(name)

    def problem(self, name: str) -> str:
        if name in self.absent:
            return ""
        if not self.is_ready(name):
            return f"{name} is not ready"
        return "" if self.absent else super().problem(name)


@contextlib.contextmanager
def without_machines(absent: Collection[str]) -> Iterator[None]:
    """Gives the cluster that starts in this block a deployment of `Machines`."""
    with contextlib.ExitStack() as stack:

        def deploy(*arguments) -> Machines:
            machines = Machines(absent, *arguments)
            stack.enter_context(mock.patch.object(deployment, "Node", machines.node_with))
            return machines

        stack.enter_context(mock.patch.object(runs, "Deployment", deploy))
        yield


def machines_of(cluster) -> Machines:
    return cluster._deployment
