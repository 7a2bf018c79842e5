"""Encodes an anti-entropy REPAIR message, reducing each entry's CRDT state (store) to the part that the peer lacks."""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.replication import messages
from crdtmesh.replication.state.entries.events import EntryState
from crdtmesh.replication.state.entries.packing import read_row


def encode_lacking(repair: messages.Repair, theirs: CausalContext) -> bytes:
    """Returns the body of a REPAIR message with only what the peer lacks. It may run in a worker thread.

    Args:
        repair: the message with each entry's complete state, either decoded or still in its disk format.
        theirs: the events that the peer has applied.
    """
    surviving: list[Dot] = []
    table = repair.base.table
    entries = tuple([_lacking(each, theirs, surviving) for each in repair.entries])
    base = repair.base.difference(CausalContext(table, surviving)) if surviving else repair.base
    return messages.encode_repair(table, repair._replace(entries=entries, base=base))


def _lacking(state: EntryState, theirs: CausalContext, surviving: list[Dot]) -> EntryState:
    """Reduces a CRDT state to the part that the peer has not applied. Appends the applied live dots to `surviving`.

    If two machines have used one replica id, a dot can be live in two entries (`transfer.lost_parts`). It is in the
    context of only one of them, and is sent only with that entry. The peer gets the other element from an audit.
    """
    name, data_type, store, context, unapplied = state
    if type(store) is bytes:
        store = read_row(store, context.table).store
    live = 0
    sent: set[Dot] = set()
    for dot in data_type.dots(store):
        live += 1
        if dot in theirs:
            surviving.append(dot)
        elif dot in context:
            sent.add(dot)
    if len(sent) < live:
        store = data_type.restrict(store, sent.__contains__) if sent else data_type.bottom()
    return EntryState(name, data_type, store, context, unapplied)
