"""Redis without Sentinel, with `appendfsync always`."""

from __future__ import annotations

from redis import Redis

from benchmarks.processes import READY_TIMEOUT_S, ChildFailed, Children, Server
from crdtmesh.trial.local_node import free_ports


def start_redis(children: Children, nodes: int) -> list[Server]:
    """Starts a primary, which is first in the result, and `nodes - 1` replicas. Waits until they replicate."""
    ports = [str(port) for port in free_ports(nodes)]
    servers = []
    for port in ports:
        command = ["redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", str(children.folder("redis"))]
        command += ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"]
        if port != ports[0]:
            command += ["--replicaof", "127.0.0.1", ports[0]]
        servers.append(children.server(f"redis-{port}", ["benchmarks.systems.program", port, *command]))
    with Redis("127.0.0.1", int(ports[0]), socket_timeout=None) as primary:
        primary.set("started", 1)
        if primary.wait(nodes - 1, int(1e3 * READY_TIMEOUT_S)) < nodes - 1:
            raise ChildFailed("redis: the replicas did not connect")
    return servers
