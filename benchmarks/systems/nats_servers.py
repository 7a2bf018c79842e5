"""A cluster of NATS servers with JetStream, with `sync_interval: always`."""

from __future__ import annotations

import json

from benchmarks.processes import Children, Server
from crdtmesh.trial.local_node import free_ports


def start_nats(children: Children, nodes: int, *, syncs: bool = True) -> list[Server]:
    """Starts the servers, which may not have found each other yet. Without `syncs`, no reply waits for the disk."""
    interval = ", sync_interval: always" if syncs else ""
    ports = free_ports(2 * nodes)
    client_ports, route_ports = ports[:nodes], ports[nodes:]
    routes = ", ".join(f"nats://127.0.0.1:{port}" for port in route_ports)
    servers = []
    for number, (port, route_port) in enumerate(zip(client_ports, route_ports, strict=True)):
        name = f"nats-{number}"
        folder = children.folder(name)
        configuration = folder / "nats.conf"
        configuration.write_text(
            f"server_name: {name}\nlisten: 127.0.0.1:{port}\n"
            f"jetstream {{ store_dir: {json.dumps(str(folder))}{interval} }}\n"
            f"cluster {{ name: benchmarks, listen: 127.0.0.1:{route_port}, routes: [{routes}] }}\n"
        )
        command = ["benchmarks.systems.program", str(port), "nats-server", "-c", str(configuration)]
        servers.append(children.server(name, command))
    return servers
