# ruff: noqa: ASYNC109 - a timeout here is the deadline that travels to the node, not only our patience
"""The last changes of an entry, as a node tells them."""

from __future__ import annotations

from dataclasses import dataclass

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, state_pb2


@dataclass(frozen=True, slots=True, kw_only=True)
class EntryChange:
    """One change.

    Attributes:
        at_ms: when it came to the node that was asked, in milliseconds since 1970.
        nodes: the nodes that made the change; of a run of a node that is over, the first digits of its replica id.
        was_there, is_there: whether there was an entry before it, and after it.
        before, after: the entry's value; None where there was none.
        is_known: whether the node knows the four above.
        action: that did it, for a turn of an actor on that node.
        caller: the caller of that action: role and name, an actor, or `node/NAME` for a call that was passed on.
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
    """The last changes of an entry, oldest first, and the revisions of an actor's state by number."""

    system: str
    key: str
    type_name: str
    changes: tuple[EntryChange, ...]
    revisions: tuple[tuple[int, PlainValue], ...]


async def changes_of(unary: Unary, key: tuple[str, str, str], limit: int, timeout: float | None) -> EntryChanges:
    """Asks for the last changes of an entry: system, key and type."""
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
