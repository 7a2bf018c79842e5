"""A call that a node forwards to another mesh, against the same call at that mesh's own node.

The two meshes have one node each, and are connected by TLS with a token. The client uses a node's Unix socket on both
sides. The CPU time covers the client, the host and all nodes involved. The cases are those of `local_call`.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from benchmarks.actors import SYSTEM_NAME
from benchmarks.harness import Options, Side, compare_sides
from benchmarks.local_call import COMMAND
from benchmarks.measures import Line
from benchmarks.nodes import start_node
from benchmarks.processes import Children, Server

CASES: Final = ("echo", "counter_durable")
SPREAD: Final = (1, 64, 256)


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs each case directly and through the forwarding node."""
    office, shop = _start_meshes(children)
    for case in filter(options.wants, CASES):
        local = Side(command=COMMAND, servers=(office,), address=f"unix:{office.ready['uds']}", case=case)
        forwarded = Side(command=COMMAND, servers=(shop, office), address=f"unix:{shop.ready['uds']}", case=case)
        for concurrency in SPREAD:
            yield from compare_sides(
                children,
                options,
                bench="remote_call",
                case=case,
                bases={"local call": local},
                subject=("forwarded call", forwarded),
                concurrency=concurrency,
            )


def _start_meshes(children: Children) -> tuple[Server, Server]:
    identity, credentials = children.folder("office-keys") / "identity", children.folder("credentials")
    _administer(identity, "certs", "init")
    _administer(identity, "certs", "issue", "office")
    token = _administer(identity, "tokens", "issue", "shop", "--role", "client")
    (credentials / f"{SYSTEM_NAME}.token").write_text(token)
    shutil.copyfile(identity / "authority.pem", credentials / f"{SYSTEM_NAME}.pem")
    # An endpoint on a loopback address would not use TLS.
    exposed = ("--identity-dir", str(identity), "--api-bind", "0.0.0.0", "--join-port", "0")
    office = start_node(children, "office", actors="benchmarks.actors:system", arguments=exposed)
    port = office.ready["grpc"].rpartition(":")[2]
    remote = ("--remote", f"{SYSTEM_NAME}=tls:127.0.0.1:{port}", "--remote-dir", str(credentials))
    return office, start_node(children, "shop", arguments=remote)


def _administer(identity: Path, *arguments: str) -> str:
    options = ("--identity-dir", str(identity), "--cluster", "benchmarks")
    return subprocess.check_output([sys.executable, "-m", "crdtmesh.cli", *arguments, *options], text=True)
