"""Three NATS servers with a JetStream stream of counters: each write is on a majority, and synced before its answer.

There is no weaker level with three copies, so `is_majority` changes nothing.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from typing import Any

import nats
from nats.aio.client import Client as NatsClient

from benchmarks.processes import Children, Server
from benchmarks.systems.base import NODES
from crdtmesh.trial.local_node import free_ports

NAME = "NATS JetStream"
PROGRAMS = ("nats-server",)

_STREAM = "counters"
_TIMEOUT_S = 5.0
# Timeout of an increment, because a request that a dead server accepted is never answered.
_PATIENCE_S = 1.0
_READY_S = 60.0


class Cluster:
    """See `base.Cluster`."""

    def __init__(self, children: Children) -> None:
        self._children = children
        self._ports = free_ports(2 * NODES)
        self._folders = [children.folder(f"nats-{number}") for number in range(NODES)]
        self.servers: list[Server] = [self._started(number) for number in range(NODES)]

    @property
    def addresses(self) -> Sequence[str]:
        """The servers' addresses."""
        return [server.address for server in self.servers]

    async def leader(self) -> int:
        """The server that leads the stream's group."""
        client = await nats.connect([f"nats://{address}" for address in self.addresses])
        info = await _ask(client, f"$JS.API.STREAM.INFO.{_STREAM}", {})
        await client.close()
        return int(info["cluster"]["leader"].removeprefix("nats-"))

    def start(self, number: int) -> None:
        """Starts a server again."""
        self.servers[number] = self._started(number)

    def _started(self, number: int) -> Server:
        port, routes = str(self._ports[number]), self._ports[NODES:]
        configuration = self._folders[number] / "nats.conf"
        configuration.write_text(
            f"server_name: nats-{number}\nlisten: 127.0.0.1:{port}\n"
            f"jetstream {{ store_dir: {json.dumps(str(self._folders[number]))}, sync_interval: always }}\n"
            f"cluster {{ name: benchmarks, listen: 127.0.0.1:{routes[number]}, routes: ["
            + ", ".join(f"nats://127.0.0.1:{route}" for route in routes)
            + "] }\n"
        )
        command = ["benchmarks.systems.program", port, "nats-server", "-c", str(configuration)]
        return self._children.server(f"nats-{number}", command)


class Counters:
    """Publishes increments."""

    def __init__(self, client: NatsClient) -> None:
        self._client = client

    async def increment(self, name: str) -> None:
        """Increments, and returns once the stream's leader has acknowledged it."""
        subject, headers = f"{_STREAM}.{name}", {"Nats-Incr": "1"}
        _checked(await self._client.request(subject, b"", timeout=_PATIENCE_S, headers=headers))

    async def read(self, name: str) -> int:
        """Returns the count in the counter's last message, from whichever replica responds."""
        subject = f"$JS.API.DIRECT.GET.{_STREAM}.{_STREAM}.{name}"
        reply = await self._client.request(subject, b"", timeout=_TIMEOUT_S)
        return int(json.loads(reply.data)["val"]) if reply.data else 0

    async def close(self) -> None:
        """Ends the connection."""
        await self._client.close()


async def connect(addresses: Sequence[str], number: int, *, is_majority: bool) -> Counters:
    """Returns a client of one server that fails over to the others. Creates the stream if necessary."""
    del is_majority
    servers = [f"nats://{address}" for address in (*addresses[number:], *addresses[:number])]
    client = await nats.connect(servers, dont_randomize=True, max_reconnect_attempts=-1, reconnect_time_wait=0.05)
    stream = {
        "name": _STREAM,
        "subjects": [f"{_STREAM}.>"],
        "num_replicas": NODES,
        "storage": "file",
        "max_msgs_per_subject": 1,
        "allow_msg_counter": True,
        "allow_direct": True,
    }
    async with asyncio.timeout(_READY_S):
        while True:
            try:
                await _ask(client, f"$JS.API.STREAM.CREATE.{_STREAM}", stream)
            except (nats.errors.Error, RuntimeError):  # the servers have not found each other yet
                await asyncio.sleep(0.2)
            else:
                return Counters(client)


async def _ask(client: NatsClient, subject: str, request: object) -> dict[str, Any]:
    return _checked(await client.request(subject, json.dumps(request).encode(), timeout=_TIMEOUT_S))


def _checked(reply: Any) -> dict[str, Any]:
    answer: dict[str, Any] = json.loads(reply.data)
    if "error" in answer:
        raise RuntimeError(answer["error"]["description"])
    return answer
