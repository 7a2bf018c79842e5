"""Lets a simulated cluster start without some of its machines, and gives it so much data that a join takes seconds.

`crdtmesh.testing` offers neither, so this module reaches into it.
"""

import asyncio
import contextlib
import copy
import dataclasses
import random
from collections import Counter
from collections.abc import Collection, Iterator
from unittest import mock

from crdtmesh.crdts import Operation
from crdtmesh.links.tcp import Connection
from crdtmesh.node.data.backups import OWN_ROWS
from crdtmesh.node.node import Node
from crdtmesh.persistence.node_files import COPIED_RUNS, RUNS
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards.stability import prefixes
from crdtmesh.sdk import CallError
from crdtmesh.testing.cluster import deployment, runs, settling
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape
from crdtmesh.testing.cluster.world.storage import SimulatedDisk
from crdtmesh.testing.cluster.world.tcp import SimulatedTransport

_BYTES_PER_S = 1_000_000
_ENTRY_BYTES = 50_000
_PACKET_BYTES = 4_096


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
        for name in names:
            self.replace_disk(name)
            self.absent.discard(name)
            self._settings[name] = {"expected_nodes": 0, **settings}
            self.start(name)

    def restore(self, name: str, **settings) -> None:
        """Starts a stopped node with only these settings on a backup of its disk."""
        self._rewrite_own_rows(name)
        self.absent.discard(name)
        self._settings[name] = {"expected_nodes": 0, **settings}
        self.start(name)

    def back_up(self, name: str):
        """Returns a copy of a node's disk, for `put_back`."""
        disk = self._simulation.machines[name].disk
        return copy.deepcopy((disk.image, disk.files))

    def put_back(self, name: str, backup) -> None:
        """Does to the disk of a stopped node what `crdtmesh restore` does."""
        disk = self._simulation.machines[name].disk
        disk.image, files = copy.deepcopy(backup)
        disk.files = {**files, COPIED_RUNS: files[RUNS]}
        self._rewrite_own_rows(name)

    def _rewrite_own_rows(self, name: str) -> None:
        state = self._simulation.machines[name].disk.image.state
        for key, rewrite in OWN_ROWS.items():
            if key in state and (row := rewrite(state.pop(key), name)):
                state[key] = row

    async def retire(self, name: str) -> None:
        """Stops a node, and keeps it off."""
        self.absent.add(name)
        self.stop(name)
        while name in self._simulation.processes:
            await self.wait(0.1)

    async def fill(self, transfer_s: int) -> None:
        """Stores old data in the internal system, as a real store has for its instances, and slows the links down."""
        await self.store(self.present[0], transfer_s * _BYTES_PER_S / 1e6, MESH_SYSTEM, "old")
        await self.wait(2)
        self.limit_links(_BYTES_PER_S)

    async def store(self, name: str, megabytes: float, system: str, prefix: str = "backlog") -> None:
        """Writes hidden entries that cannot be compressed at one node."""

        async def write(node: Node) -> None:
            for number in range(round(megabytes * 1e6 / _ENTRY_BYTES)):
                key = EntryKey(system, f"{prefix}\x1f{number}", "LWWRegister")
                value = Operation("set", (random.Random(number).randbytes(_ENTRY_BYTES),))
                node.engine.replica.update(key, [value], ticket=None, wall_ms=self._simulation.true_ms())
                node.engine.wake()
                await asyncio.sleep(0.002)

        await self.at_node(name, write)

    def backlog_megabytes(self, name: str, system: str) -> float:
        """Returns how much of what `store` has written a node has."""
        return len(list(self.latest[name].engine.replica.keys(system, "backlog", "LWWRegister"))) * _ENTRY_BYTES / 1e6

    async def at_node(self, name: str, function):
        """Returns the result of `await function(node)`, which runs in that node's process."""
        results = []

        async def run(node: Node) -> None:
            results.append(await function(node))

        await settling.at_node(self._simulation, name, run)
        return results[0]

    def store_of(self, name: str):
        """Returns a node's store, whose `hold` and `release` begin and end an outage."""
        return self.latest[name]._storage.store

    def replace_disk(self, name: str) -> None:
        simulation = self._simulation
        stream = simulation.streams.stream("new disk", name)
        simulation.machines[name].disk = SimulatedDisk(simulation.scheduler, stream, Counter(), DiskShape())

    async def forget_events(self, *names: str) -> None:
        """Trims the nodes' indexes, as an hour does, so that a node that has missed events needs shard transfers."""

        async def trim(node: Node) -> None:
            for shard in node.engine.replica._systems:
                shard.trim(prefixes(shard.applied))

        for name in names:
            await self.at_node(name, trim)

    @contextlib.contextmanager
    def broken_link(self, name: str, *others: str) -> Iterator[None]:
        """Separates a node from these others, and from nobody else."""
        own, *peers = (self._simulation.machines[each].address for each in (name, *others))
        paths = [path for peer in peers for path in ((own, peer), (peer, own))]
        self._simulation.network.cut(paths)
        yield
        self._simulation.network.heal(paths)

    @contextlib.contextmanager
    def line(self, name: str, bytes_per_s: int) -> Iterator[None]:
        """Puts all links of a node on one slow line. A large write arrives in pieces, or it would look like silence."""
        network, address = self._simulation.network, self._simulation.machines[name].address
        queued_ns, write = network.queued_ns, SimulatedTransport.write

        def shared(source: str, destination: str, size: int, shape: PathShape) -> int:
            if not shape.bytes_per_s or address not in (source, destination):
                return queued_ns(source, destination, size, PathShape())
            return queued_ns(address, "down" if destination == address else "up", size, shape)

        def in_pieces(transport: SimulatedTransport, data: bytes) -> None:
            size = _PACKET_BYTES if isinstance(transport.protocol, Connection) else len(data)
            for start in range(0, len(data), size or 1):
                write(transport, data[start : start + size])

        with mock.patch.object(network, "queued_ns", shared), mock.patch.object(SimulatedTransport, "write", in_pieces):
            self.limit_links(bytes_per_s)
            yield
        self.limit_links(0)

    def limit_links(self, bytes_per_s: int) -> None:
        self.shape_links(PathShape(bytes_per_s=bytes_per_s))

    def delay_links(self, delay_ms: int) -> None:
        self.shape_links(PathShape(delay_ns_min=delay_ms * 1_000_000, delay_ns_max=delay_ms * 1_125_000))

    def shape_links(self, shape: PathShape) -> None:
        self._simulation.fabric(self._config.link_port).shape = shape

    async def wait(self, duration_s: float) -> None:
        """Lets time pass without skipping it."""
        self._simulation.keep_busy(round((duration_s + 1) * 1e9))
        await asyncio.sleep(duration_s)

    async def until(self, check, duration_s: int = 120) -> None:
        for _ in range(duration_s * 10):
            if check():
                return
            await self.wait(0.1)
        raise AssertionError(f"the condition was not reached within {duration_s} s")

    def is_linked(self, name: str) -> bool:
        return bool(self.latest[name].engine.replica.lease.linked_peers())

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
        has_non_voter = not all(each.get("votes", True) for each in self._settings.values())
        return "" if self.absent or has_non_voter else super().problem(name)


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


class Cluster:
    """A `SimulatedCluster` that also has the methods of its `Machines`."""

    def __init__(self, cluster) -> None:
        self._cluster = cluster

    def __getattr__(self, name: str):
        return getattr(self._cluster if hasattr(self._cluster, name) else machines_of(self._cluster), name)

    async def bring_back(self, name: str) -> None:
        """Starts a node again, and waits until it is ready."""
        self.restart(name)
        await self.until(lambda: self.is_ready(name))

    def suspend(self, name: str, duration_s: int) -> None:
        """Freezes a machine with its monotonic clock."""
        self._simulation.machines[name].clock.suspend(duration_s * 10**9)
        for label, process in list(self._simulation.processes.items()):
            if process.machine.name == name:
                self.pause(label, duration_s)


def simulate(scenario, *systems, nodes: int = 3, spare: int = 0, seed: int = 1):
    """Returns the result of `await scenario(cluster)`. The `spare` machines come last, and are off."""
    found = []

    async def test(cluster) -> None:
        await machines_of(cluster).wait(3)
        found.append(await scenario(Cluster(cluster)))

    with without_machines([f"n{nodes + number + 1}" for number in range(spare)]):
        run = runs.play(test, systems, seed, count=nodes + spare)
    if run.error is not None:
        raise run.error
    return found[0]


async def outcome(call):
    """Returns the result of a call, or its error."""
    try:
        return await call
    except CallError as error:
        return error
