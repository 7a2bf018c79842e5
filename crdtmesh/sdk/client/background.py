"""The background event loop that all blocking clients of a process share.

The loop is never closed. gRPC runs callbacks after its calls have ended, and it wakes every loop that it has seen. With
a closed loop, both would print tracebacks.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import threading
from typing import Final

# How long the program waits at exit for connections to close. That normally takes milliseconds.
_END_TIMEOUT_S: Final = 1.0

_lock: Final = threading.Lock()
_loops: Final[dict[int, asyncio.AbstractEventLoop]] = {}
"""The background loop, by process id. A forked child inherits this dict but not the thread, so it needs its own."""


def background_loop() -> asyncio.AbstractEventLoop:
    """Returns this process's loop, and starts it on first use."""
    with _lock:
        loop = _loops.get(os.getpid())
        if loop is None:
            loop = _loops[os.getpid()] = asyncio.new_event_loop()
            # A daemon thread, so that a script can exit without closing its client.
            threading.Thread(target=loop.run_forever, name="crdtmesh-client", daemon=True).start()
            atexit.register(_end, loop)
        return loop


def _end(loop: asyncio.AbstractEventLoop) -> None:
    """At exit, waits briefly for the remaining tasks, cancels those that are late, and stops the loop."""
    if _loops.get(os.getpid()) is loop:
        with contextlib.suppress(TimeoutError):
            asyncio.run_coroutine_threadsafe(_finish(), loop).result(3 * _END_TIMEOUT_S)
        loop.call_soon_threadsafe(loop.stop)


async def _finish() -> None:
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    if not tasks:
        return
    _, late = await asyncio.wait(tasks, timeout=_END_TIMEOUT_S)
    for task in late:
        task.cancel()
    if late:
        await asyncio.wait(late, timeout=_END_TIMEOUT_S)
