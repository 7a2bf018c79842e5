"""Stores the record of `runtime.kernel.node_crashes`, and deletes it when the node stops in an orderly way."""

import asyncio
import contextlib

from crdtmesh.engine.engine import Engine
from crdtmesh.node.background import start_task
from crdtmesh.persistence.node_files import CRASHES, NodeFiles
from crdtmesh.runtime.kernel.node_crashes import RECENT_MS


class CrashFile:
    """Writes the file in a thread, once for all changes since the last write."""

    def __init__(self, files: NodeFiles, engine: Engine, *, wall_ms: int) -> None:
        self._files = files
        self._engine = engine
        self._crashes = crashes = engine.runtime.node_crashes
        self._changed = asyncio.Event()
        self._is_closing = False
        stored = None
        with contextlib.suppress(OSError):
            stored = files.read(CRASHES)
        crashes.begin(stored, self._changed.set, wall_ms=wall_ms)
        self._write(crashes.record()[0])  # before any task can start
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(RECENT_MS / 1_000, crashes.stop_watching) if crashes.is_watching else None
        self._task = start_task(self._run(), name="crash file")

    async def close(self) -> None:
        """Deletes the file, after the write that may be in flight."""
        if self._timer is not None:
            self._timer.cancel()
        self._is_closing = True
        self._changed.set()
        await asyncio.wait([self._task])
        self._write(None, wait=False)

    async def _run(self) -> None:
        while await self._changed.wait() and not self._is_closing:
            self._changed.clear()
            record, starts = self._crashes.record()
            await asyncio.to_thread(self._write, record)
            if starts and not self._is_closing:
                self._engine.woken()
                for start in starts:
                    start()

    def _write(self, record: bytes | None, *, wait: bool = True) -> None:
        with contextlib.suppress(OSError):  # the store reports a disk that fails, and tasks must not wait for this file
            self._files.write(CRASHES, record, wait=wait)
