"""Tells the passes of a projection apart, so that an event has one operation id in all attempts of one pass.

A *pass* lasts until the projection's state is deleted, as by a rebuild. Its offsets have a generation, but get it only
with their first write, after the first events have run. So a pass is named by the generation *before* its own, or 0. A
companion entry records the last two generations. It is written atomically with the offsets, and outlasts their removal.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.update import Part

_MARK: Final = f"{SEPARATOR}generations"
_TYPE: Final = "LWWMap"
_FIELD: Final = "offsets"


class _Generations(NamedTuple):
    previous: int = 0
    latest: int = 0


def pass_of(replica: Replica, state: EntryKey, generation: int) -> int:
    """Returns the name of a projection's pass. `generation` is that of its offsets, or 0 if it has none yet."""
    stored = _stored(replica, state)
    return stored.previous if stored.latest == generation else stored.latest


def recording(replica: Replica, state: EntryKey, generation: int) -> list[Part]:
    """Returns the change that must be written with offsets of this generation; none if it is recorded."""
    latest = _stored(replica, state).latest
    return [] if latest == generation else [(_key_of(state), [Operation("put", (_FIELD, [latest, generation]))])]


def _stored(replica: Replica, state: EntryKey) -> _Generations:
    entry = replica.read(_key_of(state))
    fields = None if entry is None else entry.value()
    match fields.get(_FIELD) if isinstance(fields, Mapping) else None:
        case (int(previous), int(latest)):
            return _Generations(previous, latest)
    return _Generations()


def _key_of(state: EntryKey) -> EntryKey:
    return EntryKey(state.system, f"{state.key}{_MARK}", _TYPE)
