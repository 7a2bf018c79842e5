"""Remembers across restarts that a node's disk began empty or as a backup, until the node has had a majority.

Such a disk may lack what the node did before, such as ending a job. A voter stores that it has counted toward quorum
(`quorum.catch_up.recovery`), but a non-voter does not. The file marks the exception, so disks of earlier releases need
none.
"""

import asyncio
import contextlib
from typing import Final

from crdtmesh.persistence.node_files import NEW_DISK, NodeFiles
from crdtmesh.replication.quorum.lease.lease import Lease

_POLL_S: Final = 1.0


def mark_if_new(files: NodeFiles, *, has_run: bool) -> bool:
    """Returns whether the disk is new. Call it before this run is recorded, so that a crash cannot lose the mark.

    Args:
        has_run: whether a node has run on this disk, not counting the runs that came with a backup.
    """
    with contextlib.suppress(OSError):  # the store reports a disk that fails
        if has_run:
            return files.read(NEW_DISK) is not None
        files.write(NEW_DISK, b"1")
    return True


async def unmark_at_majority(files: NodeFiles, lease: Lease, node: str) -> None:
    """Removes the mark once the node has caught up with a majority. A mesh of its own may yet be dissolved."""
    while not (lease.has_had_majority and lease.voters - {node}):  # noqa: ASYNC110 - the core signals no event
        await asyncio.sleep(_POLL_S)
    with contextlib.suppress(OSError):  # the next run tries again
        files.write(NEW_DISK, None, wait=False)
