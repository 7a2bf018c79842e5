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
    """Returns the part of a CRDT state that the peer has not applied. Appends the applied live dots to `kept`.

    If two machines have used one replica id, a dot can be live in two entries (`transfer.lost_parts`). It is in the
    context of only one of them, and is sent only with that entry. The peer gets the other element from an audit.
    """
    data_type, store, context = state.data_type, state.store, state.context
    if type(store) is bytes:
        store = read_row(store, context.table).store
    live = sent = 0
    for dot in data_type.dots(store):
        live += 1
        if dot in theirs:
            kept.append(dot)
        elif dot in context:
            sent += 1
    if sent == live:
        return store
    if not sent:
        return data_type.bottom()
    return data_type.restrict(store, lambda dot: dot in context and dot not in theirs)
