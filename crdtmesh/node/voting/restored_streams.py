"""Keeps a node that was restored from a backup from removing a stream's records until it has caught up with a peer.

The others may have removed those records and dropped the marks since the backup, so followers would count them again.
The backup's age is no guide, because the clock may be wrong.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from crdtmesh.engine.engine import Engine
from crdtmesh.persistence.node_files import COPIED_RUNS, NEW_DISK, NodeFiles

# The contents of `NEW_DISK` after the catch-up. A sole voter keeps that file, and must not wait again at each start.
_CAUGHT_UP: Final = b"caught up"

_POLL_S: Final = 0.5


def is_restored(files: NodeFiles) -> bool:
    """Whether the disk came from a backup, and has not caught up with a peer since. An unreadable file says no."""
    with contextlib.suppress(OSError):  # the store reports a disk that fails
        return files.read(NEW_DISK) not in (None, _CAUGHT_UP) and files.read(COPIED_RUNS) is not None
    return False


async def release_when_caught_up(files: NodeFiles, engine: Engine, node: str) -> None:
    """Ends `Streams.hold_removals` once this node has the events of another voter, or of a peer if there is none."""
    lease = engine.replica.lease
    engine.woken()
    round_number = lease.begin_catch_up()
    # A voter is asked only if it counts toward quorum, but a non-voter may have been restored too.
    while not any(
        lease.has_caught_up_with(round_number, [peer]) for peer in lease.voters - {node} or set(lease.linked_peers())
    ):
        if lease.linked_peers():
            engine.woken()
            lease.want(engine.watches.clock_ns())
        await asyncio.sleep(_POLL_S)
    engine.replica.streams.release_removals()
    with contextlib.suppress(OSError):  # the next run catches up again
        if files.read(NEW_DISK) is not None:
            files.write(NEW_DISK, _CAUGHT_UP, wait=False)
