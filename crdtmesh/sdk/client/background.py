"""The background event loop that all blocking clients of a process share.

The loop is never closed. gRPC runs callbacks after its calls have ended, and it wakes every loop that it has seen. With
a closed loop, both would print tracebacks.
"""

import asyncio
import atexit
import concurrent.futures
import contextlib
import os
import queue
import threading
from collections.abc import Coroutine
from typing import Any, Final, Generic, TypeVar

from crdtmesh.sdk.modes import open_iterators
from crdtmesh.sdk.transport import in_process
from crdtmesh.sdk.transport.connect_failures import ClientUnusable

T = TypeVar("T")

# How long the program waits at exit in each of three steps: for calls, for iterators, and for cancelled tasks. Each
# step normally takes milliseconds.
_END_TIMEOUT_S: Final = 1.0

# How often a waiting caller wakes, so that Python runs its signal handlers. A signal does not end the wait if it
# arrives just before it, or at another thread.
_SIGNAL_CHECK_S: Final = 0.25


class _Call(Generic[T]):
    """A coroutine that runs on the background loop while another thread waits for it.

    Ctrl-C may raise between any two instructions of the waiting thread. With `run_coroutine_threadsafe`, that could
    leave a call running that nobody can cancel, or leave its future locked, which blocks the loop.
    """

    def __init__(self, coroutine: Coroutine[Any, Any, T]) -> None:
        self._coroutine = coroutine
        self._task: asyncio.Task[T] | None = None
        self._ended: queue.SimpleQueue[asyncio.Task[T]] = queue.SimpleQueue()

    def start(self, running: set[asyncio.Task[Any]]) -> None:
        """Starts the call, and keeps it in `running` until it ends. Runs on the loop."""
        self._task = asyncio.create_task(self._coroutine)
        running.add(self._task)
        self._task.add_done_callback(running.discard)
        self._task.add_done_callback(self._ended.put)

    def cancel(self) -> None:
        """Cancels the call, whether or not it has started. Runs on the loop."""
        if self._task is None:
            self._coroutine.close()
        else:
            # After its first step, in which a lock that is being released stops its renewal.
            self._task.get_loop().call_soon(self._task.cancel)

    def wait(self) -> asyncio.Task[T]:
        """Blocks until the call has ended."""
        while True:
            with contextlib.suppress(queue.Empty):
                return self._ended.get(timeout=_SIGNAL_CHECK_S)


class _Background:
    """An event loop in a daemon thread, so that a script can exit without closing its client."""

    def __init__(self) -> None:
        # Calling threads read this loop's clock, so it must not be uvloop, whose clock stands still while it is idle.
        self._loop = asyncio.SelectorEventLoop()
        self._calls: set[asyncio.Task[Any]] = set()
        self._has_ended = False
        self._thread = threading.Thread(target=self._loop.run_forever, name="crdtmesh-client", daemon=True)
        self._thread.start()

    def run(self, call: Coroutine[Any, Any, T]) -> T:
        # Waiting would never end if the loop has stopped, or if this is the loop's own thread, in which the garbage
        # collector may run a finalizer.
        if self._has_ended or threading.get_ident() == self._thread.ident:
            call.close()
            when = "while the program exits" if self._has_ended else "from its own background thread"
            raise ClientUnusable(f"the blocking client cannot be used {when}", outcome="not_applied")
        pending = _Call(call)
        try:
            self._loop.call_soon_threadsafe(pending.start, self._calls)
            task = pending.wait()
        except BaseException:
            self._loop.call_soon_threadsafe(pending.cancel)  # after Ctrl-C, cancel the call at the node too
            raise
        if task.cancelled():
            raise concurrent.futures.CancelledError
        return task.result()

    def end(self) -> None:
        """Lets calls and open iterators finish briefly, cancels the remaining tasks, and stops the loop."""
        self._has_ended = True
        with contextlib.suppress(TimeoutError):
            asyncio.run_coroutine_threadsafe(self._finish(), self._loop).result(4 * _END_TIMEOUT_S)
        self._loop.call_soon_threadsafe(self._loop.stop)

    async def _finish(self) -> None:
        await _wait(self._calls)  # an interrupted call may still be releasing a lock
        await _wait({asyncio.create_task(self._close_iterators())})
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        await _wait(tasks)

    async def _close_iterators(self) -> None:
        """Closes the open iterators, so that a subscription sends its last acknowledgements."""
        await asyncio.gather(*(items.aclose() for items in list(open_iterators)), return_exceptions=True)


async def _wait(tasks: set[asyncio.Task[Any]]) -> None:
    if tasks:
        await asyncio.wait(tasks, timeout=_END_TIMEOUT_S)


_lock: Final = threading.Lock()
_backgrounds: Final[dict[int, _Background]] = {}
"""The background loop, by process id. A forked child inherits this dict but not the thread, so it needs its own."""


def run_in_background(call: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine on this process's background loop, and waits for it. Starts the loop on first use.

    Raises:
        ClientUnusable: the loop has ended with the program, or this is the loop's own thread.
    """
    if (simulated := in_process.running.process) is not None:
        call.close()
        simulated.refuse("crdtmesh.sdk.sync.Client", "use the async Client, or ctx.blocking_client in a handler")
    process = os.getpid()
    background = _backgrounds.get(process)
    if background is None:
        with _lock:
            background = _backgrounds[process] = _backgrounds.get(process) or _Background()
    return background.run(call)


# Registered at import, because exit handlers run in reverse order and those of the program may still use a client.
@atexit.register
def _end() -> None:
    if (background := _backgrounds.get(os.getpid())) is not None:
        background.end()
