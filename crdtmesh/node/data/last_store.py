"""Notices that a node's store is not the one of its last start, as when the file was moved or replaced by hand.

Another store may lack the last writes of the earlier runs, so they count as copied, and the disk as new
(`voting.new_disk`). The exception is a store that was only away while the node ran on an empty one without a majority.
Those runs cannot have finished any of its jobs, so they are forgotten, and the node continues as it was.
"""

import json
from typing import Any

from crdtmesh.persistence.node_files import COPIED_RUNS, LAST_STORE, NEW_DISK, RUNS, NodeFiles


def follow_store(files: NodeFiles, disk_id: str, *, is_fresh: bool) -> None:
    """Adapts the lists of runs to the store that was opened. A crash in between leaves the disk marked as new.

    Raises:
        OSError: a file could not be read or written.
    """
    last = _read(files)
    away = last.get("away")
    if last.get("id", disk_id) != disk_id:
        has_had_majority = files.read(NEW_DISK) is None
        if is_fresh and has_had_majority:
            away = {"id": last["id"], RUNS: _text(files, RUNS), COPIED_RUNS: last.get(COPIED_RUNS)}
        elif away and away["id"] == disk_id and not has_had_majority:
            for name in (RUNS, COPIED_RUNS):
                files.write(name, None if away[name] is None else away[name].encode())
            files.write(NEW_DISK, None)
            away = None
        elif not is_fresh:
            files.mark_runs_as_copied()
            away = None
    # Creating a store overwrites `COPIED_RUNS`, so the record has a copy.
    record = {"id": disk_id, COPIED_RUNS: _text(files, COPIED_RUNS), "away": away}
    if record != last:
        files.write(LAST_STORE, json.dumps(record).encode())


def _read(files: NodeFiles) -> dict[str, Any]:
    try:
        return dict(json.loads(files.read(LAST_STORE) or b"{}"))
    except TypeError, ValueError:
        return {}


def _text(files: NodeFiles, name: str) -> str | None:
    data = files.read(name)
    return None if data is None else data.decode(errors="replace")
