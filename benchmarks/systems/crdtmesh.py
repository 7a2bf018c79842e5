"""Three of our nodes with production defaults, each with a host: an increment is a call of an action."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from contextlib import AsyncExitStack

from benchmarks.actors import COUNTERS, SYSTEM_NAME
from benchmarks.local_call import host_ready
from benchmarks.nodes import start_node
from benchmarks.processes import Children, Server
from benchmarks.systems.base import NODES
from crdtmesh.sdk import Client

NAME = "crdtmesh"


class Cluster:
    """See `base.Cluster`."""

    def __init__(self, children: Children) -> None:
        self._children = children
        self._data = [children.folder(f"data-{number}") for number in range(NODES)]
        self.servers: list[Server] = []
        for number in range(NODES):
            self.servers.append(self._started(number))

    @property
    def addresses(self) -> Sequence[str]:
        """The nodes' gRPC addresses."""
        return [str(server.ready["grpc"]) for server in self.servers]

    async def leader(self) -> int:
        """Returns any node, because there is no leader."""
        return 0

    def start(self, number: int) -> None:
        """Restarts a node with its data, and has it join the running nodes."""
        self.servers[number] = self._started(number)

    def _started(self, number: int) -> Server:
        join = [str(server.ready["gossip"]) for server in self.servers if server.process.poll() is None]
        arguments = ("--data-dir", str(self._data[number]))
        name = f"mesh-{number}"
        return start_node(self._children, name, actors="benchmarks.actors:system", join=join, arguments=arguments)


class Counters:
    """Calls actors at the first given node, and fails over to another."""

    def __init__(self, client: Client, connections: AsyncExitStack, *, level: str) -> None:
        self._client = client
        self._connections = connections
        self._level = level

    async def increment(self, name: str) -> None:
        """Increments, and returns once one disk or a majority has the write."""
        await self._client.invoke(SYSTEM_NAME, name, "increment", 1, write=self._level)

    async def read(self, name: str) -> int:
        """Returns this node's count."""
        return int(await self._client.invoke(SYSTEM_NAME, name, "read"))

    async def close(self) -> None:
        """Ends the stream."""
        await self._connections.aclose()


async def connect(addresses: Sequence[str], number: int, *, is_majority: bool) -> Counters:
    """A client of one node."""
    connections = AsyncExitStack()
    client = await connections.enter_async_context(Client(*addresses[number:], *addresses[:number]))
    await host_ready(functools.partial(client.invoke, SYSTEM_NAME, COUNTERS[0], "read"))
    return Counters(client, connections, level="majority" if is_majority else "local")
