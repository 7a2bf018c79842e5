"""Keeps a node that was restored from a backup from removing a stream's records until it has caught up with a peer.

The others may have removed those records and dropped the marks since the backup, so followers would count them again.
The backup's age is no guide, because the clock may be wrong.
"""

import asyncio
import contextlib
from typing import Final

from crdtmesh.engine.engine import Engine
from crdtmesh.persistence.node_files import NEW_DISK, NodeFiles
from crdtmesh.replication.streams.streams import Streams

# The contents of `NEW_DISK` until the catch-up. A sole voter keeps that file, and must not wait again at each start.
_RESTORED: Final = b"restored streams"

_POLL_S: Final = 0.5


def mark_if_restored(files: NodeFiles, streams: Streams, *, has_run: bool) -> None:
    """Records that a disk has streams at its first start. Call it right after `new_disk.mark_if_new`."""
    if not has_run and not streams.is_empty:
        with contextlib.suppress(OSError):  # the store reports a disk that fails
            files.write(NEW_DISK, _RESTORED)


def is_restored(files: NodeFiles) -> bool:
    """Whether the disk's streams came from a backup, and it has not caught up with a peer since."""
    with contextlib.suppress(OSError):
        return files.read(NEW_DISK) == _RESTORED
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
            files.write(NEW_DISK, b"1", wait=False)
