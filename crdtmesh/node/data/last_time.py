"""Stores the time for a start with a clock that is not set, if the store's own time is unfit for that.

Such a start counts on from the store's bound on its stamps (`engine.wall_clock`). That bound never goes back, so after
one write with a clock that was far ahead, delayed calls would run early. While the bound is ahead, a file therefore has
the time by which work was last due. A node whose clock was always right has no such file.
"""

import asyncio
import contextlib
from typing import Final

from crdtmesh.engine.engine import Engine
from crdtmesh.persistence.node_files import LAST_TIME, NodeFiles

_CHECK_S: Final = 10.0
# The bound is used if it is at most this far ahead. The file is rewritten at the same interval.
_PRECISION_MS: Final = 60_000


def read(files: NodeFiles) -> int | None:
    """Returns the stored time in Unix milliseconds, or None if the store's bound applies."""
    try:
        return int(files.read(LAST_TIME) or b"")
    except OSError, ValueError:
        return None


async def keep(files: NodeFiles, engine: Engine) -> None:
    """Writes and deletes the file until it is cancelled."""
    stored_ms = read(files)
    while True:
        await asyncio.sleep(_CHECK_S)
        now_ms = engine.agreed_ms()
        with contextlib.suppress(OSError):  # the next check tries again
            if engine.replica.clock_bound_ms <= now_ms + _PRECISION_MS:
                if stored_ms is not None:
                    await asyncio.to_thread(files.write, LAST_TIME, None, wait=False)
                    stored_ms = None
            elif stored_ms is None or abs(now_ms - stored_ms) >= _PRECISION_MS:
                await asyncio.to_thread(files.write, LAST_TIME, str(now_ms).encode(), wait=False)
                stored_ms = now_ms
