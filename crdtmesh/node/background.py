"""Background tasks of a node, whose failures are logged when they happen.

asyncio reports the exception of a task only when the task is awaited or garbage collected. A node holds its tasks until
it stops, so a failure would otherwise go unnoticed for as long as the node runs.
"""

import asyncio
import logging
from collections.abc import Coroutine
from typing import Any, Final

from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)


def start_task(work: Coroutine[Any, Any, None], *, name: str) -> asyncio.Task[None]:
    """Starts a task that logs `task.failed` if it raises. The caller must keep a reference to the task."""
    task = asyncio.create_task(work, name=name)
    task.add_done_callback(_log_failure)
    return task


async def end_task(task: asyncio.Task[None] | None) -> None:
    """Cancels a task of `start_task` and waits for it. Its failure is not raised, so that the shutdown continues."""
    if task is not None:
        task.cancel()
        await asyncio.wait((task,))


def _log_failure(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and (error := task.exception()) is not None:
        logs.event(_LOG, logging.ERROR, "task.failed", exc_info=error, task=task.get_name())
