"""The nursery: a process that has imported all modules of a node, and forks a node on request.

    python -m tests.nursery.process DESCRIPTOR

DESCRIPTOR is a socket. Each message on it is an `Order` as JSON, with three file descriptors: a socket that receives
the process id and later the exit code, the node's standard output, and its standard error.
"""

from __future__ import annotations

import contextlib
import gc
import json
import os
import select
import socket
import sys
from typing import TypedDict

from crdtmesh.cli import main as run_command  # first, because the module `crdtmesh.cli.main` would shadow the name
from crdtmesh.cli.node.up import load_node, loop_factory
from tests.nursery.exits import run_and_exit

MESSAGE_BYTES_MAX = 128 * 1024


class Order(TypedDict):
    """What a node is started with: the arguments of `crdtmesh`, its folder and its variables."""

    arguments: list[str]
    folder: str
    environment: dict[str, str]


def serve(door: socket.socket) -> list[str] | None:
    """Forks for each order. Returns the arguments in each child, and None in the parent when the socket closes."""
    # A node holds the other end of its pipe for as long as it lives.
    nodes: dict[int, tuple[int, socket.socket]] = {}
    while True:
        doors: list[socket.socket | int] = [door, *nodes]
        readable, _, _ = select.select(doors, [], [])
        for pipe in nodes.keys() & {*readable}:
            pid, asker = nodes.pop(pipe)
            os.close(pipe)
            code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            with asker, contextlib.suppress(OSError):  # the requester may be gone
                asker.sendall(f"{code}\n".encode())
        if door in readable:
            message, descriptors, _, _ = socket.recv_fds(door, MESSAGE_BYTES_MAX, 3)
            if not message:
                return None
            asker = socket.socket(fileno=descriptors[0])
            pipe, held = os.pipe()
            pid = os.fork()
            if pid == 0:
                for others_pipe, (_, others_asker) in nodes.items():
                    os.close(others_pipe)
                    others_asker.close()
                os.close(pipe)
                door.close()
                return _become(json.loads(message), asker, descriptors[1:])
            nodes[pipe] = pid, asker
            for descriptor in (held, *descriptors[1:]):
                os.close(descriptor)


def _become(order: Order, asker: socket.socket, outputs: list[int]) -> list[str]:
    """Sets up the child's session, folder, environment and output, and returns its arguments."""
    os.setsid()
    os.chdir(order["folder"])
    os.environ.clear()
    os.environ.update(order["environment"])
    for number, descriptor in enumerate(outputs, 1):
        os.dup2(descriptor, number)
        os.close(descriptor)
    with asker:
        asker.sendall(f"{os.getpid()}\n".encode())
    return order["arguments"]


def main() -> None:
    """Serves orders. Each child then runs the requested command line."""
    load_node()
    loop_factory()
    import crdtmesh.sdk.client.client  # noqa: F401 - commands load it as they start
    import gossip.agent  # noqa: F401 - a node does
    from tests.nursery.host import prepare_host

    gc.collect()
    gc.freeze()
    arguments = serve(socket.socket(fileno=int(sys.argv[1])))
    if arguments is not None:
        sys.argv[1:] = arguments
        if arguments[:1] != ["up"]:
            run_and_exit(run_command)
        prepare_host(arguments)
        run_command()


if __name__ == "__main__":
    main()
