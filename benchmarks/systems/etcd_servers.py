"""etcd with its defaults: a majority syncs each write, and an election starts after one to two seconds of silence."""

from __future__ import annotations

import contextlib
import http.client
import json
import time
from collections.abc import Sequence

from benchmarks.processes import LOCAL, READY_TIMEOUT_S, ChildFailed, Children, Machine, Server
from crdtmesh.trial.local_node import free_ports


def start_etcd(children: Children, nodes: int, *, machines: Sequence[Machine] = ()) -> list[Server]:
    """Starts the members and waits for a leader, which is first in the result."""
    ports = free_ports(2 * nodes)
    machines = machines or [LOCAL] * nodes
    peer_urls = {f"etcd-{at}": f"http://{machines[at].host}:{port}" for at, port in enumerate(ports[nodes:])}
    members = ",".join(f"{name}={url}" for name, url in peer_urls.items())
    servers = []
    for (name, peer_url), port, machine in zip(peer_urls.items(), ports[:nodes], machines, strict=True):
        address = f"{machine.host}:{port}"
        url = f"http://{address}"
        command = ["etcd", "--name", name, "--data-dir", str(children.folder(name) / "data")]
        command += ["--listen-client-urls", url, "--advertise-client-urls", url, "--initial-cluster", members]
        command += ["--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url]
        servers.append(children.server(name, ["benchmarks.systems.program", address, *command], machine=machine))
    deadline_s = time.monotonic() + READY_TIMEOUT_S
    while time.monotonic() < deadline_s:
        followers = [server for server in servers if not _is_leader(server)]
        if len(followers) == nodes - 1:
            return sorted(servers, key=lambda server: server in followers)
        time.sleep(0.1)
    raise ChildFailed("etcd: no leader was elected")


def _is_leader(server: Server) -> bool:
    """Asks a member for its role. It responds only after it has joined the cluster."""
    with contextlib.closing(http.client.HTTPConnection(server.address, timeout=READY_TIMEOUT_S)) as connection:
        connection.request("POST", "/v3/maintenance/status", "{}")
        status = json.load(connection.getresponse())
    return "leader" in status and bool(status["leader"] == status["header"]["member_id"])
