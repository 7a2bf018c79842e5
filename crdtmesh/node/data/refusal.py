"""Stores and explains the refusal of an old disk (`replication.ended_runs.admission`).

The refusal is stored, because a supervisor restarts the node. Until it met a peer again, the node would otherwise
acknowledge updates that can never be merged.
"""

import contextlib
import json
import shlex
from typing import Final

from crdtmesh.common.entry_keys import key_text
from crdtmesh.errors import StartError
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.persistence.sql.store import SqlStore
from crdtmesh.replication.ended_runs.admission import Refusal
from crdtmesh.replication.ended_runs.succession import LAG_STARTS
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.replica import Replica

REFUSED: Final = "refused.json"

# Limits on the entries that the message names, and on the length of each value in it.
_SHOWN_MAX: Final = 100
_VALUE_CHARS_MAX: Final = 200

_SEALED: Final = (
    f"it has unsent updates of a run that the mesh has folded, because a copy of it was started {LAG_STARTS} times or "
    "has left the mesh"
)
_FORKED: Final = "it and a copy of it, such as an image or a snapshot, have both folded the counts of earlier runs"
_MAY_LIST_TOO_MANY: Final = (
    "Not all nodes could be asked, so the mesh may have some of these updates. Before you repeat one, read its entry "
    "while all other nodes are up."
)


def store_refusal(storage: NodeStorage, replica: Replica, refusal: Refusal) -> str:
    """Stores a refusal with all unsent entries, and returns the message with which the node exits."""
    unsent = [
        {"system": key.system, "key": key.key, "type": key.type_name, "value": _text_of(view.value())}
        for key in refusal.unsent
        if SEPARATOR not in key.key and (view := replica.peek(key)) is not None
    ]
    cause = _SEALED if refusal.has_sealed_events else _FORKED
    lines = [
        f"this disk cannot be merged with {refusal.peer!r:.64} without counting twice: {cause}. Its data is kept.",
        f"Entries with updates that it had not sent: {len(unsent)}. See {storage.files.where(REFUSED)}.",
    ]
    for each in unsent[:_SHOWN_MAX]:
        value = "" if storage.config.storage_key_file else f" reads {each['value']:.{_VALUE_CHARS_MAX}} on this disk"
        lines.append(f"  {each['type']} {key_text(each['key'])} of {each['system']!r}{value}")
    if unsent and refusal.may_list_too_many:
        lines.append(_MAY_LIST_TOO_MANY)
    lines.append(
        f"To rejoin with the mesh's state, run this, start the node, and repeat those updates: {_fix(storage)}"
    )
    message = "\n".join(lines)
    record = {"disk_id": storage.store.disk_id, "message": message, "unsent": unsent}
    with contextlib.suppress(OSError):  # the next peer refuses the disk again
        storage.files.write(REFUSED, json.dumps(record, indent=2).encode())
    return message


def require_not_refused(storage: NodeStorage) -> None:
    """Raises `StartError` if an earlier start has found that this store must not be merged."""
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        record = json.loads(storage.files.read(REFUSED) or b"")
        if record["disk_id"] == storage.store.disk_id:
            raise StartError(record["message"])


def _text_of(value: object) -> str:
    return value if isinstance(value, str) else repr(value)


def _fix(storage: NodeStorage) -> str:
    """Returns the commands that set the store aside."""
    config = storage.config
    directory = config.data_path.absolute()
    if not isinstance(storage.store, SqlStore):
        return shlex.join(["mv", str(directory), f"{directory}.refused"])
    commands = ("backup refused.backup", f"stores delete {shlex.quote(config.name)} --force", "stores accept-loss")
    return " && ".join(f"crdtmesh {command} {storage.flags()}" for command in commands)
