"""The `Platform` of a simulated node: its store, gossip sockets, endpoints and clocks."""

import dataclasses
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, cast

import gossip
from crdtmesh.config.settings import NodeConfig
from crdtmesh.edge.grpc_api.server.server import GrpcServer
from crdtmesh.edge.http_api.server import HttpServer
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.node.machine import Platform
from crdtmesh.persistence.base import Completion, StoreWrite
from crdtmesh.persistence.node_files import NodeFiles
from crdtmesh.persistence.row_codec import PLAIN
from crdtmesh.sdk.transport.in_process import running
from crdtmesh.testing.cluster import rpc
from crdtmesh.testing.cluster.process import BaseProcess
from crdtmesh.testing.cluster.simulation import Process
from crdtmesh.testing.cluster.world.network import Network
from crdtmesh.testing.cluster.world.storage import SimulatedDisk, SimulatedStore


def platform_of(process: Process) -> Platform:
    """Returns the platform of the node that runs in a process."""
    clock, simulation = process.machine.clock, process.simulation
    return dataclasses.replace(
        SIMULATED,
        storage=partial(Storage, open_store=partial(Store, process, process.machine.disk, process.label)),
        gossip_transport=partial(GossipTransport, process, simulation.network),
        clock_ns=clock.monotonic_ns,
        uptime_ns=clock.uptime_ns,
        network_clock_ns=lambda: clock.monotonic_ns() - simulation.skipped_ns,
    )


class Store(SimulatedStore):
    """An open simulated store, with the attributes that a node reads from a `ThreadedStore`. A crash closes it."""

    is_refusing = is_locked = False
    outage = ""
    failure = reencryption = None

    def __init__(
        self, process: BaseProcess, disk: SimulatedDisk, node: str, cluster: str, completed: Completion
    ) -> None:
        def complete(seq: int, error: str | None) -> None:
            with process.entered():
                completed(seq, error)

        super().__init__(node=node, cluster=cluster, completion=complete, disk=disk)
        self.disk_id = node
        self.key_ids = [PLAIN]
        self.meta = self.open()
        process.on_crash.append(self.crash)

    def write(self, seq: int, records: Sequence[StoreWrite]) -> None:
        """Queues a commit group, unless the process has crashed."""
        if self._is_open:
            super().write(seq, records)

    def write_file(self, name: str, data: bytes | None, *, wait: bool = True) -> None:
        """Replaces or deletes a small file, unless the process has crashed."""
        if self._is_open:
            super().write_file(name, data, wait=wait)


class Storage(NodeStorage):
    """Keeps the auxiliary files in the store, as a node with a database does. There is no data directory."""

    store: Any

    def __init__(self, config: NodeConfig, open_store: Callable[[str, Completion], Store]) -> None:
        super().__init__(config)
        self._open_simulated = open_store

    async def open(self, completed: Completion) -> None:
        """Opens the store and its files."""
        self.store = self._open_simulated(self.config.cluster, completed)
        self.files = NodeFiles(self.config.data_path, self.store)
        self._other_files = NodeFiles(self.config.data_path)

    @property
    def goes_with_node(self) -> bool:
        """False, because the disk outlives the process."""
        return False


class GossipTransport:
    """Datagrams on the simulated network, and production's streams on the simulated TCP."""

    def __init__(self, process: BaseProcess, network: Network, bind: gossip.Endpoint) -> None:
        self.endpoint = bind
        self._process = process
        self._network = network

    async def start(self, receiver: gossip.Receiver) -> None:
        """Listens for datagrams and streams."""
        self._receiver = receiver
        self._network.attach(self._process.name, self._arrive)
        self._streams = gossip.TcpStreams(receiver)
        address: Any = self.endpoint.host, self.endpoint.port
        await self._streams.listen(address)

    def send_datagram(self, destination: gossip.Endpoint, data: bytes) -> None:
        """Sends a datagram, unless the process has crashed."""
        if not self._process.is_gone:
            self._network.send_datagram(self._process.name, self._process.route(destination.host), data)

    def open_stream(self, stream: gossip.StreamId, destination: gossip.Endpoint, data: bytes) -> None:
        """Connects, and sends the first bytes."""
        self._streams.open(stream, destination, data)

    def send_stream(self, stream: gossip.StreamId, data: bytes) -> None:
        """Writes to a stream."""
        self._streams.send(stream, data)

    def close_stream(self, stream: gossip.StreamId) -> None:
        """Closes a stream."""
        self._streams.close_stream(stream)

    async def close(self) -> None:
        """Stops listening."""
        if not self._process.is_gone:  # otherwise the port may belong to the next node
            self._network.attach(self._process.name, None)
            await self._streams.close()

    def _arrive(self, data: bytes, source: str) -> None:
        self._process.call_soon(self._receive, data, source)

    def _receive(self, data: bytes, source: str) -> None:
        self._receiver.on_datagram(data, gossip.Endpoint(source, self.endpoint.port))
        self._receiver.on_batch_end()


class _GrpcServer(GrpcServer):
    def _new_server(self) -> rpc.Server:
        return rpc.Server(cast("Process", running.process))

    async def start(self, **_: Any) -> None:
        self.port = rpc.PORT
        await self._server.start()
        await self.set_serving(serving=True)


class _HttpServer(HttpServer):
    """Listens nowhere, because aiohttp's clients cannot reach the simulated network."""

    async def start(self, *, port: int, **_: Any) -> None:
        self.port = port


SIMULATED: Final = Platform(commit_wait_s=0.0, grpc_server=_GrpcServer, http_server=_HttpServer, is_monitored=False)
"""The parts that are the same on every simulated machine."""
