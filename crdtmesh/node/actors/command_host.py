"""Supervisor of a host in any language, which a shell command starts (`up --host-command`).

The host is rarely the command's first process. `go run` dies of SIGTERM without forwarding it, and `npm start` puts a
shell in between. So all processes of a command are signalled and awaited together. A guard (`common.processes`) ends
them if the node dies, which needs no help from the host, and also works while it is still being compiled.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final, NamedTuple

from crdtmesh.common import processes
from crdtmesh.common.operating_system import SOCKET_PATH_SIZE_BYTES_MAX
from crdtmesh.node.actors.supervisor import STOP_TIMEOUT_S_MIN, Supervisor, process_options
from crdtmesh.observability import logs
from crdtmesh.wire.tags import COMMAND_ID_VARIABLE

_LOG: Final = logging.getLogger(__name__)

_STDERR: Final = 2


class _Run(NamedTuple):
    """The processes of one run of a command."""

    guard: asyncio.subprocess.Process
    members: processes.Descendants


class CommandHost(Supervisor):
    """Keeps a command running until stopped. Any exit before its first registration is a refusal.

    Args:
        command: a line for `/bin/sh`, which runs in the current directory.
        command_id: what the command's host sends with its registration.
        socket: the node's Unix socket.
    """

    def __init__(
        self,
        command: str,
        command_id: str,
        *,
        socket: Path,
        stop_timeout_s: float,
        on_refused: Callable[[], None],
        has_registered: Callable[[], bool],
        keeps_trying: Callable[[], Awaitable[bool]],
    ) -> None:
        super().__init__(command, stop_timeout_s, on_refused, keeps_trying)
        self._has_registered = has_registered
        # The command may change its directory. A relative path stays only if the absolute one is too long for a socket.
        if len(os.fsencode(socket.absolute())) <= SOCKET_PATH_SIZE_BYTES_MAX:
            socket = socket.absolute()
        self._variables = {"CRDTMESH_ENDPOINT": f"unix:{socket}", COMMAND_ID_VARIABLE: command_id}
        self._run: _Run | None = None

    async def _start_child(self) -> asyncio.subprocess.Process:
        marker = processes.new_marker("ACTOR_HOST")
        guard = await asyncio.create_subprocess_exec(
            *processes.guard_command(marker, grace_s=STOP_TIMEOUT_S_MIN),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.DEVNULL,
            start_new_session=True,
        )
        assert guard.stdin is not None
        try:
            child = await asyncio.create_subprocess_shell(
                self.name,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=_STDERR,  # the node's log, because scripts read its standard output for the ready line
                **process_options({**os.environ, **self._variables, marker: "1"}),
            )
        except BaseException:
            guard.stdin.close()
            raise
        guard.stdin.write(b"%d\n" % child.pid)
        self._run = _Run(guard, processes.Descendants(guard.pid, marker, session=child.pid))
        return child

    async def _exit_code(self) -> int:
        assert self._child is not None
        code = await self._child.wait()
        await self._end_child(STOP_TIMEOUT_S_MIN)  # a host that outlived its launcher must not run beside the next one
        return code

    def _is_refusal(self, code: int) -> bool:
        return not self._has_registered()

    async def _end_child(self, timeout_s: float) -> None:
        if self._run is None:
            return
        guard, members = self._run
        for pid in await asyncio.to_thread(members.end, timeout_s):
            logs.event(_LOG, logging.WARNING, "host.killed", pid=pid, host=self.name)
        assert guard.stdin is not None
        guard.stdin.close()
        await guard.wait()
        self._run = None
