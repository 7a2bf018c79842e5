"""Real threads that run only while their event loop waits for them, so that the seed decides their order.

A thread gives control back when it ends, and where `stdlib` parks it: in `time.sleep`, `Condition.wait` and `join`.
"""

import asyncio
import ctypes
import random
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Protocol

from crdtmesh.sdk.transport.in_process import SimulatedProcess, running
from crdtmesh.testing.cluster.errors import Killed, NotSimulated
from crdtmesh.testing.cluster.watchdog import Watchdog

_START_S_MAX: Final = 0.001
# In real seconds: how often a waiting loop asks the watchdog, and how long a killed thread may take to unwind.
_CHECK_S: Final = 0.5
_UNWIND_S: Final = 2.0

_JOIN: Final = threading.Thread.join


class _Own(threading.local):
    thread: LockstepThread | None = None


own: Final = _Own()
"""Its `thread` is the calling thread, if a simulated process has started it."""


class _Run(Protocol):
    watchdog: Watchdog
    running_thread: threading.Thread | None


class ThreadOwner(SimulatedProcess, Protocol):
    """What threads and the simulated standard library need from their `Process`."""

    entropy: random.Random
    threads: dict[threading.Thread, LockstepThread]

    @property
    def simulation(self) -> _Run:
        """The run that the process is part of."""

    @property
    def is_gone(self) -> bool:
        """Whether the process has ended."""

    def monotonic_ns(self) -> int:
        """Returns the time that `time.monotonic_ns` shows."""

    def warn(self, what: str, remedy: str) -> None:
        """Records a warning about the running code."""

    def block_loop(self, duration_ns: int) -> None:
        """Simulates `time.sleep` on the event loop."""

    def call_soon(self, callback: Callable[[], object]) -> asyncio.Handle:
        """As of an event loop."""

    def call_later(self, delay: float, callback: Callable[[], object]) -> asyncio.TimerHandle:
        """As of an event loop."""

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """As of an event loop."""


class LockstepThread:
    """Takes control of a thread that a process is about to start.

    Attributes:
        on_end: called when the thread has ended.
    """

    def __init__(self, process: ThreadOwner, thread: threading.Thread) -> None:
        self.thread = thread
        self.on_end: list[Callable[[], object]] = []
        self._process = process
        # Two batons. The loop releases `_go` and waits for `_parked`; the thread does the reverse.
        self._go, self._parked = threading.Lock(), threading.Lock()
        self._go.acquire()
        self._parked.acquire()
        self._resumes = 0
        thread.daemon = True  # one that is blocked forever must not keep the test process alive
        vars(thread)["run"] = partial(self._run, thread.run)
        process.threads[thread] = self
        self.waker(process.entropy.random() * _START_S_MAX)

    def waker(self, timeout_s: float | None) -> Callable[[], object]:
        """Returns a function that ends the next `park`. That also ends after `timeout_s`, unless it is None."""
        resumes = self._resumes

        def resume() -> None:
            if resumes == self._resumes:
                if timer is not None:
                    timer.cancel()
                self._resume()

        timer = None if timeout_s is None else self._process.call_later(timeout_s, resume)
        return partial(self._process.call_soon, resume)

    def park(self) -> None:
        """Called in the thread: gives control to the loop until it is woken. Raises `Killed` if the process is dead."""
        if not self._process.is_gone:
            self._parked.release()
            self._go.acquire()
        if self._process.is_gone:
            raise Killed

    def unwind(self) -> None:
        """Ends the thread of a dead process. Only one that is blocked forever outside of Python code survives."""
        if self._go.locked():
            self._go.release()
        if self.thread.ident is None:
            return  # it could not be started
        _JOIN(self.thread, _UNWIND_S)
        if self.thread.is_alive():  # it is in an endless loop, or blocked
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self.thread.ident), ctypes.py_object(Killed))
            _JOIN(self.thread, _UNWIND_S)

    def _resume(self) -> None:
        simulation = self._process.simulation
        self._resumes += 1
        simulation.running_thread = self.thread
        self._go.release()
        while not self._parked.acquire(timeout=_CHECK_S):
            simulation.watchdog.check()
        simulation.running_thread = None

    def _run(self, run: Callable[[], None]) -> None:
        own.thread, running.process = self, self._process
        try:
            self._go.acquire()
            if not self._process.is_gone:
                run()
        except Killed, NotSimulated:
            pass
        except Exception as error:
            self._process.call_exception_handler({"message": "a thread has failed", "exception": error})
        finally:
            del self._process.threads[self.thread]
            for callback in self.on_end:
                callback()
            if self._parked.locked():
                self._parked.release()
