"""Child processes of handlers: forks get default signal handling, and all children end with their host.

A guard (`common.processes`) ends them. After a crash of the host they have a new parent, so the guard finds them in
three further ways: by the ids that the forks report, by a variable in the environment of the programs that the host
ran, and by the host's session if it has its own. This module is not used on Windows.
"""

import contextlib
import logging
import os
import signal
import subprocess
import threading
from typing import Final

from crdtmesh.common import processes
from crdtmesh.observability import logs

log = logging.getLogger("crdtmesh.sdk.host")

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)

GRACE_S: Final = 1.0
"""Time between SIGTERM and SIGKILL for child processes. It is short, because their job may restart elsewhere."""


class ChildProcesses:
    """Ends the child processes of handlers together with the host. Only for a process that runs nothing else.

    Args:
        is_supervised: a node started this process, so its POSIX session, if it leads one, holds nothing else.
    """

    def __init__(self, *, is_supervised: bool) -> None:
        self._forking = threading.local()
        self._pipe: int | None = None
        self._guard: subprocess.Popen[bytes] | None = None
        try:
            self._start_guard(os.getpid() if is_supervised and os.getsid(0) == os.getpid() else processes.NOBODY)
        except OSError as error:
            logs.event(log, logging.WARNING, "host.children_unguarded", reason=str(error))
        os.register_at_fork(before=self._before_fork, after_in_parent=self._unblock, after_in_child=self._in_fork)

    def end(self) -> None:
        """Sends SIGTERM to all children and their descendants, then SIGKILL after a second. May be called twice."""
        self._close_pipe()
        if self._guard is not None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._guard.wait(2 * GRACE_S)

    def _start_guard(self, session: int) -> None:
        # no `CRDTMESH_` prefix, because settings reject unknown variables with it
        marker = processes.new_marker("ACTOR_HOST")
        reader, self._pipe = os.pipe()
        os.set_blocking(self._pipe, False)
        try:
            self._guard = subprocess.Popen(  # noqa: S603 - our own program
                processes.guard_command(marker, grace_s=GRACE_S, parent=os.getpid(), session=session),
                stdin=reader,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
        finally:
            os.close(reader)
        os.environ[marker] = "1"

    def _before_fork(self) -> None:
        # Block the stop signals until `_in_fork` has reset the child's handlers. Until then the child shares asyncio's
        # wakeup descriptor, so a signal for the child would stop the host.
        self._forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)

    def _unblock(self) -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, self._forking.mask)

    def _in_fork(self) -> None:
        if self._pipe is not None:  # only in a direct fork of the host; later forks keep their parent's signal handlers
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.signal(signal.SIGINT, signal.default_int_handler)
            with contextlib.suppress(OSError):  # the process that cleans up children was killed
                os.write(self._pipe, b"%d\n" % os.getpid())
            self._close_pipe()
        self._unblock()

    def _close_pipe(self) -> None:
        pipe, self._pipe = self._pipe, None
        if pipe is not None:
            os.close(pipe)
