"""Real nodes for benchmarks: `crdtmesh up` in a process of its own, production defaults, data on disk.

The only settings are names, free ports and disabled discovery. Without certificates, links are plain TCP on loopback.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Final

from benchmarks.processes import LOCAL, READY_TIMEOUT_S, ChildFailed, Children, Machine, Server
from crdtmesh.sdk.errors import NoHost, UnknownActor
from crdtmesh.sdk.sync import Client

_HOST_TIMEOUT_S: Final = 20.0


def start_node(
    children: Children,
    name: str,
    *,
    actors: str | None = None,
    join: Sequence[str] = (),
    arguments: Sequence[str] = (),
    module: str = "crdtmesh.cli",
    timeout_s: float = READY_TIMEOUT_S,
    machine: Machine = LOCAL,
) -> Server:
    """Starts a node and, optionally, its host.

    Args:
        children: owns the process and stops it.
        name: the node's name.
        actors: the `MODULE:SYSTEM` to host.
        join: gossip addresses of members.
        arguments: further arguments of `up`.
        module: the module that provides the command line.
        timeout_s: the time to become ready, in which an empty node fetches the state.
        machine: where it runs. Clients reach a node on another machine by its Unix socket.

    Returns:
        The server; `ready` has its addresses under `grpc`, `http`, `gossip` and `links`.
    """
    folder = children.folder(name)
    command = [module, "up", "--format", "json", "--name", name, "--cluster", "benchmarks"]
    command += ["--data-dir", str(folder / "data"), "--bind", machine.host, "--discovery", "static" if join else "none"]
    for port in ("gossip", "link", "grpc", "http"):
        command += [f"--{port}-port", "0"]
    for address in join:
        command += ["--join", address]
    if actors is not None:
        command += ["--actors", actors]
    if machine == LOCAL:
        return children.server(name, [*command, *arguments], timeout_s=timeout_s)
    server = children.server(name, [*command, "--insecure", *arguments], timeout_s=timeout_s, machine=machine)
    return replace(server, ready=server.ready | {"grpc": f"unix:{server.ready['uds']}"})


def start_cluster(
    children: Children,
    nodes: int,
    *,
    actors: str | None = None,
    arguments: Sequence[str] = (),
    machines: Sequence[Machine] = (),
) -> list[Server]:
    """Starts the nodes `mesh-0`, `mesh-1` and so on, and waits until each knows that all are reachable voters."""
    servers: list[Server] = []
    for number, machine in enumerate(machines or [LOCAL] * nodes):
        join = [str(server.ready["gossip"]) for server in servers]
        servers.append(
            start_node(children, f"mesh-{number}", actors=actors, join=join, arguments=arguments, machine=machine)
        )
    deadline_s = time.monotonic() + READY_TIMEOUT_S
    for server in servers:
        with Client(str(server.ready["grpc"])) as client:
            while len((majority := client.status().majority).voters) < nodes or majority.missing:
                if time.monotonic() > deadline_s:
                    raise ChildFailed(f"expected {nodes} reachable voters, got {majority}")
                time.sleep(0.1)
    return servers


async def host_ready(call: Callable[[], Awaitable[object]]) -> None:
    """Waits until the node has a host. A node reports ready before its host has connected."""
    async with asyncio.timeout(_HOST_TIMEOUT_S):
        while True:
            try:
                await call()
            except NoHost, UnknownActor:
                await asyncio.sleep(0.05)
            else:
                return
