"""The recent changes of an entry, as the `Cluster` service reports them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards.recent_changes import Reading
from crdtmesh.runtime.state.opaque_state import OpaqueState, to_plain
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, state_pb2, values_pb2


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeView:
    """One change; see `cluster.proto`."""

    at_ms: int
    nodes: Sequence[str]
    before: Reading | None
    after: Reading | None
    is_known: bool
    action: str
    caller: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangesView:
    """The last changes of an entry, and the revisions of an actor's state."""

    key: EntryKey
    changes: Sequence[ChangeView]
    revisions: Sequence[tuple[int, OpaqueState]]


def changes_to_proto(found: ChangesView) -> cluster_pb2.ChangesResponse:
    """Converts the changes to their response message."""
    system, key, type_name = found.key
    response = cluster_pb2.ChangesResponse(
        key=state_pb2.StateKey(system=system, key=key, type=type_name),
        revisions=[
            cluster_pb2.Revision(number=number, value=_value(type_name, Reading(to_plain(state))))
            for number, state in found.revisions
        ],
    )
    for change in found.changes:
        response.changes.add(
            at_ms=change.at_ms,
            nodes=change.nodes,
            before=_value(type_name, change.before),
            after=_value(type_name, change.after),
            is_unknown=not change.is_known,
            action=change.action,
            caller=change.caller,
        )
    return response


def _value(type_name: str, reading: Reading | None) -> values_pb2.Value | None:
    return None if reading is None else values.value_from_plain(type_name, reading.value)
