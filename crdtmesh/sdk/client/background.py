"""An event loop in a thread of its own, one for all blocking clients of a process.

The loop is never closed. gRPC's asyncio calls leave callbacks behind that run after their end, and gRPC wakes every
loop that it has seen: with a closed loop both print tracebacks on standard error.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import os
import threading
from typing import Final

# A connection's last steps take milliseconds; a program's end is not to hang on one that goes on.
_END_TIMEOUT_S: Final = 1.0

_lock: Final = threading.Lock()
_loops: Final[dict[int, asyncio.AbstractEventLoop]] = {}
"""By process: a fork has the dictionary, and not the thread."""


def background_loop() -> asyncio.AbstractEventLoop:
    """The loop of this process; started with the first call."""
    with _lock:
        loop = _loops.get(os.getpid())
        if loop is None:
            loop = _loops[os.getpid()] = asyncio.new_event_loop()
            # A script that forgets to close its client can still end.
            threading.Thread(target=loop.run_forever, name="crdtmesh-client", daemon=True).start()
            atexit.register(_end, loop)
        return loop


def _end(loop: asyncio.AbstractEventLoop) -> None:
    """Lets the tasks that are still under way end, or cancels them; then the loop stands still."""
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
