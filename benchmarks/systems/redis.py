"""A Redis primary with two replicas, watched by three Sentinels: each write is synced before its answer.

A Sentinel declares the primary dead after five seconds, as in the example in its documentation.
"""

from __future__ import annotations

from collections.abc import Sequence

from redis.asyncio import Redis
from redis.asyncio.sentinel import Sentinel

from benchmarks.processes import Children, Server
from benchmarks.systems.base import NODES
from crdtmesh.trial.local_node import free_ports

NAME = "Redis"
PROGRAMS = ("redis-server",)

_MASTER = "counters"


class Cluster:
    """See `base.Cluster`."""

    def __init__(self, children: Children) -> None:
        self._children = children
        self._ports = free_ports(2 * NODES)
        self._folders = [children.folder(f"redis-{number}") for number in range(2 * NODES)]
        self.servers: list[Server] = [self._started(number) for number in range(NODES)]
        self._sentinels = [self._sentinel(number) for number in range(NODES, 2 * NODES)]

    @property
    def addresses(self) -> Sequence[str]:
        """The addresses of the servers, followed by those of the Sentinels."""
        return [server.address for server in (*self.servers, *self._sentinels)]

    async def leader(self) -> int:
        """Returns the number of the primary."""
        sentinel = Sentinel([_pair(server.address) for server in self._sentinels])
        _, port = await sentinel.discover_master(_MASTER)
        return self._ports.index(int(port))

    def start(self, number: int) -> None:
        """Restarts a server. The Sentinels tell it which primary to replicate."""
        self.servers[number] = self._started(number)

    def _started(self, number: int) -> Server:
        port = str(self._ports[number])
        options = [
            "--port",
            port,
            "--dir",
            str(self._folders[number]),
            "--appendonly",
            "yes",
            "--appendfsync",
            "always",
        ]
        if number:
            options += ["--replicaof", "127.0.0.1", str(self._ports[0])]
        return self._children.server(f"redis-{number}", ["benchmarks.systems.program", port, "redis-server", *options])

    def _sentinel(self, number: int) -> Server:
        port = str(self._ports[number])
        configuration = self._folders[number] / "sentinel.conf"
        configuration.write_text(
            f"port {port}\ndir {self._folders[number]}\n"
            f"sentinel monitor {_MASTER} 127.0.0.1 {self._ports[0]} 2\n"
            f"sentinel down-after-milliseconds {_MASTER} 5000\n"
            f"sentinel failover-timeout {_MASTER} 60000\n"
        )
        command = ["benchmarks.systems.program", port, "redis-server", str(configuration), "--sentinel"]
        return self._children.server(f"sentinel-{number}", command)


class Counters:
    """Increments at the primary that the Sentinels name, and reads at the client's own server."""

    def __init__(self, primary: Redis, own: Redis) -> None:
        self._primary, self._own = primary, own

    async def increment(self, name: str) -> None:
        """Increments, and returns once the primary has synced the write."""
        await self._primary.incr(name)

    async def read(self, name: str) -> int:
        """Returns this server's count."""
        return int(await self._own.get(name) or 0)

    async def close(self) -> None:
        """Ends both pools."""
        await self._primary.aclose()
        await self._own.aclose()


async def connect(addresses: Sequence[str], number: int, *, is_majority: bool) -> Counters:
    """A client of one server, and of the primary."""
    assert not is_majority, "there is no such case"
    sentinel = Sentinel([_pair(address) for address in addresses[NODES:]], socket_timeout=1)
    host, port = _pair(addresses[number])
    return Counters(sentinel.master_for(_MASTER), Redis(host=host, port=port))


def _pair(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host, int(port)
