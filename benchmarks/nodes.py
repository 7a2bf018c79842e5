"""Real nodes for benchmarks: `crdtmesh up` in a process of its own, production defaults, data on disk.

The only settings are names, free ports and disabled discovery. Without certificates, links are plain TCP on loopback.
"""

from __future__ import annotations

from collections.abc import Sequence

from benchmarks.processes import Children, Server


def start_node(
    children: Children,
    name: str,
    *,
    actors: str | None = None,
    join: Sequence[str] = (),
    arguments: Sequence[str] = (),
    module: str = "crdtmesh.cli",
) -> Server:
    """Starts a node and, optionally, its host.

    Args:
        children: owns the process and stops it.
        name: the node's name.
        actors: the `MODULE:SYSTEM` to host.
        join: gossip addresses of members.
        arguments: further arguments of `up`.
        module: the module that provides the command line.

    Returns:
        The server; `ready` has its addresses under `grpc`, `http`, `gossip` and `links`.
    """
    folder = children.folder(name)
    command = [module, "up", "--format", "json", "--name", name, "--cluster", "benchmarks"]
    command += ["--data-dir", str(folder / "data"), "--bind", "127.0.0.1", "--discovery", "static" if join else "none"]
    for port in ("gossip", "link", "grpc", "http"):
        command += [f"--{port}-port", "0"]
    for address in join:
        command += ["--join", address]
    if actors is not None:
        command += ["--actors", actors]
    return children.server(name, [*command, *arguments])
