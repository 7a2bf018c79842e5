"""The restart policy for the hosts that a node starts. `host_process` and `command_host` supply the processes."""

import abc
import asyncio
import logging
import os
import random
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from crdtmesh.node.background import end_task, start_task
from crdtmesh.observability import logs
from crdtmesh.wire.tags import NODE_PID_VARIABLE

_LOG: Final = logging.getLogger(__name__)

BACKOFF_FIRST_S: Final = 0.5
BACKOFF_MAX_S: Final = 15.0
# A child that lived this long was healthy, so its failure resets the backoff.
HEALTHY_AFTER_S: Final = 30.0
# Minimum time for a graceful exit, even if the drain timeout is used up.
STOP_TIMEOUT_S_MIN: Final = 1.0


def process_options(environment: Mapping[str, str]) -> dict[str, Any]:
    """Returns the options of `subprocess.Popen` for a host of this node."""
    return {
        "env": {**environment, "PYTHONUNBUFFERED": "1", NODE_PID_VARIABLE: str(os.getpid())},
        # In its own session, the child does not get the terminal's Ctrl-C. The node stops it gracefully.
        "start_new_session": True,
    }


class Supervisor(abc.ABC):
    """Keeps one actor host running until stopped.

    Args:
        name: the host's name in warnings and in the log.
        stop_timeout_s: how long a child may take to finish its turns before it is killed, in seconds.
        on_refused: called if the actors can't be loaded or the node rejects them, before they have ever run.
        keeps_trying: asked before `on_refused`. If it returns True, the child is restarted instead.

    Attributes:
        failure: how the latest child failed; empty if none has.
    """

    def __init__(
        self,
        name: str,
        stop_timeout_s: float,
        on_refused: Callable[[], None],
        keeps_trying: Callable[[], Awaitable[bool]] | None,
    ) -> None:
        self.name = name
        self.failure = ""
        self._stop_timeout_s = stop_timeout_s
        self._on_refused = on_refused
        self._keeps_trying = keeps_trying
        self._task: asyncio.Task[None] | None = None
        self._child: asyncio.subprocess.Process | None = None
        self._is_tried = asyncio.Event()

    def start(self) -> None:
        """Starts the child, and restarts it whenever it exits, unless `on_refused` is called."""
        self._task = start_task(self._supervise(), name="host-process")

    async def stop(self, *, waited_s: float = 0.0) -> None:
        """Sends SIGTERM to the child, and kills it if it does not exit in time.

        Args:
            waited_s: the part of `stop_timeout_s` that has already passed.
        """
        if self._task is not None:
            await end_task(self._task)
            await self._end_child(max(STOP_TIMEOUT_S_MIN, self._stop_timeout_s - waited_s))

    @abc.abstractmethod
    async def _start_child(self) -> asyncio.subprocess.Process:
        """Starts a child. Raises `OSError` if the system is out of file descriptors, processes or memory."""

    @abc.abstractmethod
    async def _exit_code(self) -> int:
        """Waits until the child has exited."""

    @abc.abstractmethod
    def _is_refusal(self, code: int) -> bool:
        """Whether an exit with this code means a failed release, and not a crash."""

    @abc.abstractmethod
    async def _end_child(self, timeout_s: float) -> None:
        """Asks the child to exit if it runs, and kills it after the timeout."""

    async def _supervise(self) -> None:
        loop = asyncio.get_running_loop()
        backoff_s = BACKOFF_FIRST_S
        while True:
            started = loop.time()
            try:
                self._child = await self._start_child()
            except OSError as error:
                self.failure = f"its process could not be started: {error}"
                self._is_tried.set()
                logs.event(_LOG, logging.ERROR, "host.not_started", reason=str(error), retry_s=round(backoff_s, 1))
                await asyncio.sleep(backoff_s)
                backoff_s = min(backoff_s * 2, BACKOFF_MAX_S)
                continue
            logs.event(_LOG, logging.INFO, "host.started", pid=self._child.pid, host=self.name)
            code = await self._exit_code()
            is_refused = self._is_refusal(code)
            self.failure = f"its process ended with code {code}; the node's log has the reason"
            if is_refused and self._keeps_trying is not None:
                is_refused = not await self._keeps_trying()
            if is_refused:
                self._on_refused()
            self._is_tried.set()
            if is_refused:
                return
            if loop.time() - started > HEALTHY_AFTER_S:
                backoff_s = BACKOFF_FIRST_S
            pid, restart_s = self._child.pid, round(backoff_s, 1)
            logs.event(_LOG, logging.WARNING, "host.ended", pid=pid, code=code, restart_s=restart_s, host=self.name)
            await asyncio.sleep(backoff_s * random.uniform(0.75, 1.25))  # noqa: S311 - jitter, not a secret
            backoff_s = min(backoff_s * 2, BACKOFF_MAX_S)
