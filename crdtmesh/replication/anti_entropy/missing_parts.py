"""Encodes an anti-entropy REPAIR message, reducing each entry's CRDT state (store) to the part that the peer lacks."""

from typing import Any

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.replication import messages
from crdtmesh.replication.state.events import EntryState
from crdtmesh.replication.state.rows import read_row


def encode_lacking(repair: messages.Repair, theirs: CausalContext) -> bytes:
    """Returns the body of a REPAIR message with only what the peer lacks. It may run in a worker thread.

    Args:
        repair: the message with each entry's complete state, either decoded or still in its disk format.
        theirs: the events that the peer has applied.
    """
    kept: list[Dot] = []
    table = repair.base.table
    entries = tuple([each._replace(store=_lacking(each, theirs, kept)) for each in repair.entries])
    base = repair.base.difference(CausalContext(table, kept)) if kept else repair.base
    return messages.encode_repair(table, repair._replace(entries=entries, base=base))


def _lacking(state: EntryState, theirs: CausalContext, kept: list[Dot]) -> Any:
    """Returns the part of a CRDT state that the peer has not applied. Appends the other live dots to `kept`."""
    data_type, store = state.data_type, state.store
    if type(store) is bytes:
        store = read_row(store, state.context.table).store
    if not theirs:
        return store
    before = len(kept)
    live = 0
    for dot in data_type.dots(store):
        live += 1
        if dot in theirs:
            kept.append(dot)
    if len(kept) == before:
        return store
    if len(kept) - before == live:
        return data_type.bottom()
    return data_type.restrict(store, lambda dot: dot not in theirs)
