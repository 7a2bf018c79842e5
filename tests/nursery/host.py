"""Lets a forked node fork its first actor host too, because the host's imports cost more than most tests.

A running node has threads and must not fork. So it forks a spare process before it starts, and that process becomes the
host when the node asks for one. It is the node's child, with its own session, as a real host is. A host that is
restarted or reloads its files is a real process, and so is each host of a node that was not forked.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import os
import signal
import socket
import sys
import threading
from collections.abc import Mapping, Sequence

from crdtmesh.node.actors.host_process import HostProcess
from crdtmesh.node.actors.supervisor import process_options
from crdtmesh.sdk.host import host
from tests.nursery.exits import run_and_exit

_MODULE = "crdtmesh.sdk.host"
_MESSAGE_BYTES_MAX = 128 * 1024
_DEFAULT_THRESHOLDS = (700, 10, 10)


def _interpreter_variables(environment: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in environment.items() if name.startswith("PYTHON")}


_OWN_VARIABLES = _interpreter_variables(os.environ)


def prepare_host(arguments: Sequence[str]) -> None:
    """Forks the spare process if this command starts a Python host. Returns only in the node."""
    # A fork would ignore a variable such as PYTHONPATH, which the interpreter reads only at its start.
    if "--actors" not in arguments or _interpreter_variables(os.environ) != _OWN_VARIABLES:
        return
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    pid = os.fork()
    if pid == 0:
        ours.close()
        _become_host(theirs)
    theirs.close()
    spawn = HostProcess._spawn

    async def spawn_once(self: HostProcess, command: Sequence[str], passed: Sequence[int]) -> object:
        HostProcess._spawn = spawn
        child = _Child(pid)
        with ours:
            if command[2] == _MODULE:
                order = [command[3:], process_options(os.environ)["env"]]
                socket.send_fds(ours, [json.dumps(order).encode()], passed)
                return child
        await child.wait()
        return await spawn(self, command, passed)

    HostProcess._spawn = spawn_once


def _become_host(node: socket.socket) -> None:
    """Waits for the node's order, and runs the host. Exits if the node closes the socket instead."""
    os.setsid()
    # The nursery learns of the node's end from a pipe, which an exec would have closed.
    os.closerange(3, node.fileno())
    os.closerange(node.fileno() + 1, 1024)
    with node:
        message, descriptors, _, _ = socket.recv_fds(node, _MESSAGE_BYTES_MAX, 1)
    if not message:
        os._exit(0)
    arguments, environment = json.loads(message)
    for descriptor in descriptors:
        arguments[arguments.index("--node-fd") + 1] = str(descriptor)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv[1:] = arguments
    sys.path[0] = os.getcwd()
    for stream in (sys.stdout, sys.stderr):
        stream.reconfigure(line_buffering=True, write_through=True)
    gc.set_threshold(*_DEFAULT_THRESHOLDS)
    run_and_exit(lambda: host.main(owns_process=True))


class _Child:
    """A child process, with the part of `asyncio.subprocess.Process` that a node uses for its host."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self._has_ended = asyncio.Event()
        threading.Thread(target=self._reap, args=(asyncio.get_running_loop(),), daemon=True).start()

    def _reap(self, loop: asyncio.AbstractEventLoop) -> None:
        self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(self._has_ended.set)

    async def wait(self) -> int | None:
        await self._has_ended.wait()
        return self.returncode

    def terminate(self) -> None:
        os.kill(self.pid, signal.SIGTERM)
