"""Remembers that a store came from a backup, for `runtime.durable.delivery.sites.restored_calls`."""

import contextlib

from crdtmesh.persistence.node_files import RESTORED_AT, NodeFiles
from crdtmesh.replication.replica import Replica


def mark_if_restored(files: NodeFiles, replica: Replica, *, has_run: bool) -> None:
    """Stores the clock bound of a backup at its first start. Call it before this run is recorded."""
    if not has_run and replica.systems():
        with contextlib.suppress(OSError):  # the store reports a disk that fails
            files.write(RESTORED_AT, b"%d" % replica.clock_bound_ms)


def read(files: NodeFiles) -> int:
    """Returns the clock bound of the backup from which the store came, in Unix milliseconds; 0 if there is none."""
    try:
        return int(files.read(RESTORED_AT) or 0)
    except OSError, ValueError:
        return 0
