"""Redis for the job queues, with `appendfsync always`."""

from __future__ import annotations

from benchmarks.processes import Children, Server
from crdtmesh.trial.local_node import free_ports


def start_redis(children: Children, nodes: int) -> list[Server]:
    """Starts a primary, which is first in the result, and `nodes - 1` replicas."""
    ports = [str(port) for port in free_ports(nodes)]
    servers = []
    for port in ports:
        command = ["redis-server", "--bind", "127.0.0.1", "--port", port, "--dir", str(children.folder("redis"))]
        command += ["--appendonly", "yes", "--appendfsync", "always"]
        if port != ports[0]:
            command += ["--replicaof", "127.0.0.1", ports[0]]
        servers.append(children.server(f"redis-{port}", ["benchmarks.systems.program", port, *command]))
    return servers
