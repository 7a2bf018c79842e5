"""Fails a run whose code blocks in real time, on something that the simulation does not control."""

import contextlib
import signal
import sys
import threading
from collections.abc import Iterator
from typing import Final, Protocol

from crdtmesh.sdk.host.process.blocking import is_in_debugger
from crdtmesh.sdk.transport.in_process import running
from crdtmesh.testing.cluster.errors import location, stack_of
from crdtmesh.testing.cluster.world.scheduler import Scheduler

BLOCKED_S = 20.0
"""Real seconds without any progress of virtual time. It leaves room for a handler that imports a large library."""

_TICKS: Final = 40
"""The time is counted in this many ticks, so that a suspend of the whole test process counts as only one."""

_REMEDY: Final = (
    "it made no progress for many real seconds; a thread can wait only in time.sleep, join, "
    "or an Event, Condition, Semaphore, Queue or Future, and must not hold a plain Lock meanwhile"
)


class _Watched(Protocol):
    scheduler: Scheduler
    running_thread: threading.Thread | None


class Watchdog:
    """Watches one run from a real thread."""

    def __init__(self, simulation: _Watched) -> None:
        self._simulation = simulation
        self._loop_thread = threading.current_thread()
        self._ticks = 0
        self._is_excused = False

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Watches during the block."""
        stopped = threading.Event()
        with contextlib.ExitStack() as stack:
            # Only a signal interrupts a wait for a lock. SIGURG is ignored by default, and pytest-timeout has SIGALRM.
            number = getattr(signal, "SIGURG", None) if self._loop_thread is threading.main_thread() else None
            if number is not None:
                before = signal.signal(number, lambda *_: self.check())
                stack.callback(signal.signal, number, before or signal.SIG_DFL)
            thread = threading.Thread(target=self._watch, args=(stopped, number), name="crdtmesh watchdog", daemon=True)
            thread.start()
            stack.callback(thread.join)
            stack.callback(stopped.set)
            yield

    @contextlib.contextmanager
    def excused(self) -> Iterator[None]:
        """Does not count a block that has its own timeouts."""
        self._is_excused = True
        try:
            yield
        finally:
            self._ticks = 0
            self._is_excused = False

    def check(self) -> None:
        """Called in the thread of the event loops. Fails the run if the running process is blocked."""
        if self._ticks >= _TICKS and not self._is_excused and (process := running.process) is not None:
            self._ticks = 0
            frames = stack_of(sys._current_frames().get(self._running_ident()))
            outer = (frame for frame in frames if frame.f_globals is not globals())
            process.refuse(f"the wait or endless loop in {location(outer)}", _REMEDY)

    def _running_ident(self) -> int:
        return (self._simulation.running_thread or self._loop_thread).ident or 0

    def _watch(self, stopped: threading.Event, number: int | None) -> None:
        seen_ns = -1
        while not stopped.wait(BLOCKED_S / _TICKS):
            now_ns = self._simulation.scheduler.now_ns
            self._ticks += 1
            if now_ns != seen_ns or is_in_debugger(self._running_ident()):
                self._ticks = 0
            seen_ns = now_ns
            if self._ticks >= _TICKS and number is not None and sys.platform != "win32":
                signal.pthread_kill(self._loop_thread.ident or 0, number)
