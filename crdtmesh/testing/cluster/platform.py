"""The `Platform` of a simulated node: its store, gossip sockets, endpoints and clocks."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import gossip
from crdtmesh.edge.grpc_api.server import GrpcServer
from crdtmesh.edge.http_api.server import HttpServer
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.node.machine import Platform
from crdtmesh.persistence.base import Completion, Record
from crdtmesh.persistence.node_files import NodeFiles
from crdtmesh.persistence.row_codec import PLAIN
from crdtmesh.testing.cluster import rpc
from crdtmesh.testing.cluster.simulation import Process, current
from crdtmesh.testing.cluster.world.storage import SimulatedStore


def platform_of(process: Process) -> Platform:
    """Returns the platform of the node that runs in a process."""
    clock, simulation = process.machine.clock, process.simulation
    return Platform(
        storage=_Storage,
        commit_wait_s=0.0,
        gossip_transport=_GossipTransport,
        grpc_server=_GrpcServer,
        http_server=_HttpServer,
        clock_ns=clock.monotonic_ns,
        uptime_ns=clock.uptime_ns,
        network_clock_ns=lambda: clock.monotonic_ns() - simulation.skipped_ns,
        is_monitored=False,
    )


class _Store(SimulatedStore):
    """The simulated store, with the attributes that a node reads from a `ThreadedStore`. A crash closes it."""

    is_refusing = is_locked = False
    outage = ""
    failure = reencryption = None

    def __init__(self, process: Process, cluster: str, completed: Completion) -> None:
        def complete(seq: int, error: str | None) -> None:
            with process.entered():
                completed(seq, error)

        super().__init__(node=process.label, cluster=cluster, completion=complete, disk=process.machine.disk)
        self.disk_id = process.label
        self.key_ids = [PLAIN]
        process.on_crash.append(self.crash)

    def write(self, seq: int, records: Sequence[Record]) -> None:
        if self._is_open:
            super().write(seq, records)

    def write_file(self, name: str, data: bytes | None, *, wait: bool = True) -> None:
        if self._is_open:
            super().write_file(name, data, wait=wait)


class _Storage(NodeStorage):
    """Keeps the auxiliary files in the store, as a node with a database does. There is no data directory."""

    store: Any

    async def open(self, completed: Completion) -> None:
        self.store = _Store(current(), self.config.cluster, completed)
        self.store.open()
        self.files = NodeFiles(self.config.data_path, self.store)
        self._other_files = NodeFiles(self.config.data_path)

    @property
    def goes_with_node(self) -> bool:
        return False


class _GossipTransport:
    """Datagrams on the simulated network, and production's streams on the simulated TCP."""

    def __init__(self, bind: gossip.Endpoint) -> None:
        self.endpoint = bind
        self._process = current()
        self._network = self._process.simulation.network

    async def start(self, receiver: gossip.Receiver) -> None:
        def receive(data: bytes, source: str) -> None:
            receiver.on_datagram(data, gossip.Endpoint(source, self.endpoint.port))
            receiver.on_batch_end()

        def arrive(data: bytes, source: str) -> None:
            self._process.call_soon(receive, data, source)

        self._network.attach(self.endpoint.host, arrive)
        self._streams = gossip.TcpStreams(receiver)
        address: Any = self.endpoint.host, self.endpoint.port
        await self._streams.listen(address)

    def send_datagram(self, destination: gossip.Endpoint, data: bytes) -> None:
        if not self._process.is_gone:
            self._network.send_datagram(self.endpoint.host, destination.host, data)

    def open_stream(self, stream: gossip.StreamId, destination: gossip.Endpoint, data: bytes) -> None:
        self._streams.open(stream, destination, data)

    def send_stream(self, stream: gossip.StreamId, data: bytes) -> None:
        self._streams.send(stream, data)

    def close_stream(self, stream: gossip.StreamId) -> None:
        self._streams.close_stream(stream)

    async def close(self) -> None:
        if not self._process.is_gone:  # otherwise the port may belong to the next node
            self._network.attach(self.endpoint.host, None)
            await self._streams.close()


class _GrpcServer(GrpcServer):
    def _new_server(self) -> rpc.Server:
        return rpc.Server(current())

    async def start(self, **_: Any) -> None:
        self.port = rpc.PORT
        await self._server.start()
        await self.set_serving(serving=True)


class _HttpServer(HttpServer):
    """Listens nowhere, because aiohttp's clients cannot reach the simulated network."""

    async def start(self, *, port: int, **_: Any) -> None:
        self.port = port
