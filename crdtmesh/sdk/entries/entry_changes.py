# ruff: noqa: ASYNC109 - timeouts here are sent to the node as deadlines
"""Reads the recent changes of an entry from a node."""

from dataclasses import dataclass

from crdtmesh.common.durations import Duration
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, state_pb2


@dataclass(frozen=True, slots=True, kw_only=True)
class EntryChange:
    """One recent change of a replicated entry.

    Attributes:
        at_ms: when it reached the queried node, in milliseconds since 1970.
        nodes: the nodes that made the change. A node process that has ended is shown by the first digits of its replica
            id.
        was_there, is_there: whether the entry existed before and after the change.
        before, after: the entry's values; None if it did not exist.
        is_known: whether the node knows the four fields above.
        action: the action that made the change, if it was a turn on the queried node.
        caller: the caller of that action: role and name, an actor, or `node/NAME` for a forwarded call.
    """

    at_ms: int
    nodes: tuple[str, ...]
    was_there: bool
    is_there: bool
    before: PlainValue
    after: PlainValue
    is_known: bool
    action: str
    caller: str


@dataclass(frozen=True, slots=True, kw_only=True)
class EntryChanges:
    """An entry's last changes, oldest first. For an actor with `revisions=`, also its saved states by number."""

    system: str
    key: str
    type_name: str
    changes: tuple[EntryChange, ...]
    revisions: tuple[tuple[int, PlainValue], ...]


async def changes_of(unary: Unary, key: tuple[str, str, str], limit: int, timeout: Duration | None) -> EntryChanges:
    """Returns the recent changes of an entry. `key` is (system, entry key, type name)."""
    system, name, type_name = key
    request = cluster_pb2.ChangesRequest(key=state_pb2.StateKey(system=system, key=name, type=type_name), limit=limit)
    response = await unary("Cluster.Changes", request, timeout)
    return EntryChanges(
        system=response.key.system,
        key=response.key.key,
        type_name=response.key.type,
        changes=tuple(_change(change) for change in response.changes),
        revisions=tuple((each.number, values.plain_from_value(each.value)[1]) for each in response.revisions),
    )


def _change(change: cluster_pb2.EntryChange) -> EntryChange:
    was_there, is_there = change.HasField("before"), change.HasField("after")
    return EntryChange(
        at_ms=change.at_ms,
        nodes=tuple(change.nodes),
        was_there=was_there,
        is_there=is_there,
        before=values.plain_from_value(change.before)[1] if was_there else None,
        after=values.plain_from_value(change.after)[1] if is_there else None,
        is_known=not change.is_unknown,
        action=change.action,
        caller=change.caller,
    )
