"""Pulled cables of a trial node: the peers that it can't reach, by a table that its supervisor sends.

Frames to a peer in the table vanish inside the drivers, without a word to either side, as on a cable that was pulled.
No right of the system is needed. The table comes over a socket that the process has inherited from its supervisor
(`crdtmesh.trial`). A node that was started by `crdtmesh up` has no such socket, and no setting, method or message
makes one.

The supervisor holds the other end, so the node learns of its death too, and stops.
"""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from typing import Any, Final

import gossip
from crdtmesh.links import LinkIdentity, LinkManager
from crdtmesh.links.tcp import Connection

# Nine nodes, each with a name of 128 bytes and an address, take some 2 KiB.
TABLE_SIZE_BYTES_MAX: Final = 64 * 1024


class InjectedPartitions:
    """The table, as the supervisor last sent it.

    Args:
        control: the inherited end of a pair that keeps the bounds of messages (`SOCK_SEQPACKET`). The first table waits
            in it when the process starts.

    Attributes:
        names: the nodes that can't be reached.
        addresses: their gossip addresses.
    """

    def __init__(self, control: socket.socket) -> None:
        self.names: frozenset[str] = frozenset()
        self.addresses: frozenset[gossip.Endpoint] = frozenset()
        self._control = control
        self._links: _PartitionedLinks | None = None
        self._read(control.recv(TABLE_SIZE_BYTES_MAX))
        control.setblocking(False)

    def links(self, closing: AsyncExitStack, on_orphaned: Callable[[], None]) -> Callable[..., LinkManager]:
        """A factory of the node's links, which follow the table from here on.

        Args:
            closing: ends the following with the node.
            on_orphaned: called when the supervisor has gone.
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
        """Sockets for gossip that send nothing to the peers in the table."""
        return _PartitionedTransport(bind, self)

    def _receive(self, on_orphaned: Callable[[], None]) -> None:
        message = self._control.recv(TABLE_SIZE_BYTES_MAX)
        if message:
            self._read(message)
            if self._links is not None:
                self._links.cut(self.names)
        else:
            asyncio.get_running_loop().remove_reader(self._control.fileno())
            on_orphaned()

    def _read(self, message: bytes) -> None:
        table: Mapping[str, str] = json.loads(message or b"{}")
        self.names = frozenset(table)
        self.addresses = frozenset(gossip.parse_endpoint(address, default_port=0) for address in table.values())


class _PartitionedLinks(LinkManager):
    """Links, of which some are cut."""

    _cut: frozenset[str] = frozenset()

    def cut(self, peers: frozenset[str]) -> None:
        """Lets nothing pass between this node and these peers, nor tells them; everything to all others."""
        self._cut = peers
        for connection in list(self._connections):
            connection.cut(is_cut=connection.peer_name in peers)

    def opened(self, connection: Connection) -> None:
        """Cuts a connection to a peer that is dialled, before its first byte."""
        connection.cut(is_cut=connection.peer_name in self._cut)
        super().opened(connection)

    def hello_received(self, connection: Connection, peer: LinkIdentity) -> None:
        """Cuts one from a peer that had not heard of the cut."""
        connection.cut(is_cut=peer.node in self._cut)
        super().hello_received(connection, peer)


class _PartitionedTransport(gossip.SocketTransport):
    """The sockets of a node. Both sides of a cut have the same table, so it is enough that neither sends."""

    def __init__(self, bind: gossip.Endpoint, cuts: InjectedPartitions) -> None:
        super().__init__(bind)
        self._cuts = cuts

    def send_datagram(self, destination: gossip.Endpoint, data: bytes) -> None:
        """Sends a packet, or loses it."""
        if destination not in self._cuts.addresses:
            super().send_datagram(destination, data)

    def open_stream(self, stream: gossip.StreamId, destination: gossip.Endpoint, data: bytes) -> None:
        """Connects, or does nothing: the member gives up after its timeout."""
        if destination not in self._cuts.addresses:
            super().open_stream(stream, destination, data)
