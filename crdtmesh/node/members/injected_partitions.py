"""Injected network partitions for trial nodes. The supervisor sends a table of the peers that are unreachable.

The drivers silently drop frames to those peers, as a broken network would. This needs no privileges. The table arrives
on a socket that the process inherits from its supervisor (`crdtmesh.trial`). A node started by `crdtmesh up` has no
such socket, and no setting, method or message can create one.

The socket also closes when the supervisor dies, and the node then stops.
"""

import asyncio
import json
import socket
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from typing import Any, Final

import gossip
from crdtmesh.links.manager import LinkManager
from crdtmesh.links.options import LinkIdentity
from crdtmesh.links.tcp import Connection

# Limit on the table of unreachable peers. Nine nodes, each with a name of 128 bytes and an address, take some 2 KiB.
TABLE_SIZE_BYTES_MAX: Final = 64 * 1024


class InjectedPartitions:
    """The latest table of unreachable peers that the supervisor has sent.

    Args:
        control: the inherited end of a socket pair, with a table on each line. The first table is already queued on it
            when the process starts.

    Attributes:
        names: the nodes that can't be reached.
        addresses: their gossip addresses.
    """

    def __init__(self, control: socket.socket) -> None:
        self.names: frozenset[str] = frozenset()
        self.addresses: frozenset[gossip.Endpoint] = frozenset()
        self._control = control
        self._links: _PartitionedLinks | None = None
        self._partial = b""
        self._read(control.recv(TABLE_SIZE_BYTES_MAX))
        control.setblocking(False)

    def links(self, closing: AsyncExitStack, on_orphaned: Callable[[], None]) -> Callable[..., LinkManager]:
        """Starts reading table updates, and returns a factory for a `LinkManager` that obeys the table.

        Args:
            closing: the node's exit stack, which stops the reading.
            on_orphaned: called when the supervisor has exited.
        """
        loop = asyncio.get_running_loop()
        loop.add_reader(self._control.fileno(), self._receive, on_orphaned)
        closing.callback(self._control.close)
        closing.callback(loop.remove_reader, self._control.fileno())

        def make(*arguments: Any, **callbacks: Any) -> LinkManager:
            self._links = _PartitionedLinks(*arguments, **callbacks)
            self._links.cut(self.names)
            return self._links

        return make

    def transport(self, bind: gossip.Endpoint) -> gossip.Transport:
        """Returns a gossip transport that sends nothing to the peers in the table."""
        return _PartitionedTransport(bind, self)

    def _receive(self, on_orphaned: Callable[[], None]) -> None:
        data = self._control.recv(TABLE_SIZE_BYTES_MAX)
        if data:
            self._read(data)
            if self._links is not None:
                self._links.cut(self.names)
        else:
            asyncio.get_running_loop().remove_reader(self._control.fileno())
            on_orphaned()

    def _read(self, data: bytes) -> None:
        *lines, self._partial = (self._partial + data).split(b"\n")
        if not lines:
            return
        table: Mapping[str, str] = json.loads(lines[-1])
        self.names = frozenset(table)
        self.addresses = frozenset(gossip.parse_endpoint(address, default_port=0) for address in table.values())


class _PartitionedLinks(LinkManager):
    """A link manager that can drop all traffic of selected peers."""

    _cut: frozenset[str] = frozenset()

    def cut(self, peers: frozenset[str]) -> None:
        """Silently drops all traffic to and from these peers, and restores the traffic of all other peers."""
        self._cut = peers
        for connection in list(self._connections):
            connection.cut(is_cut=connection.peer_name in peers)

    def opened(self, connection: Connection) -> None:
        """Applies the partition to an outgoing connection before it sends its first byte."""
        connection.cut(is_cut=connection.peer_name in self._cut)
        super().opened(connection)

    def hello_received(self, connection: Connection, peer: LinkIdentity) -> None:
        """Applies the partition to an incoming connection, whose peer may not have the new table yet."""
        connection.cut(is_cut=peer.node in self._cut)
        super().hello_received(connection, peer)


class _PartitionedTransport(gossip.SocketTransport):
    """Gossip sockets that drop outgoing traffic only. That suffices, because both sides of a partition do so."""

    def __init__(self, bind: gossip.Endpoint, cuts: InjectedPartitions) -> None:
        super().__init__(bind)
        self._cuts = cuts

    def send_datagram(self, destination: gossip.Endpoint, data: bytes) -> None:
        """Sends a packet, or drops it if the destination is partitioned."""
        if destination not in self._cuts.addresses:
            super().send_datagram(destination, data)

    def open_stream(self, stream: gossip.StreamId, destination: gossip.Endpoint, data: bytes) -> None:
        """Connects, or does nothing if the destination is partitioned, so that the attempt times out."""
        if destination not in self._cuts.addresses:
            super().open_stream(stream, destination, data)
