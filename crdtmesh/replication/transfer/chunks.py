"""Encodes the chunks of a shard transfer. Encoding is a separate step, so that it can run in a thread."""

from typing import Any, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.state.entries.events import AnyType, EntryName, EntryState
from crdtmesh.replication.state.entries.packing import read_row, write_row
from crdtmesh.replication.transfer import messages


class Unwritten(NamedTuple):
    """An entry that must still be encoded in its disk format (a row)."""

    name: EntryName
    data_type: AnyType
    store: Any


class Chunk(NamedTuple):
    """One chunk of a shard transfer (a STAGE message) before it is encoded.

    Attributes:
        numbers: the shard-local numbers of all entries in the chunk.
        stage: the message without `rows`. Its entries have their state, decoded or as bytes, and the dots that the peer
            lacks.
        rows: the entries that are sent in their disk format; some may not be encoded yet.
        is_large: True if the chunk has a large entry. It then holds copies, and is encoded in a thread.
    """

    numbers: list[int]
    stage: messages.Stage
    rows: list[bytes | Unwritten]
    is_large: bool


def encode_chunk(table: ReplicaTable, chunk: Chunk) -> bytes:
    """Encodes a chunk of a shard transfer. Changes no shared state, so it can run in a worker thread."""
    rows = tuple([each if isinstance(each, bytes) else write_row(*each, table) for each in chunk.rows])
    entries = tuple([_with_live_dots(each, table) for each in chunk.stage.entries])
    return messages.encode_stage(table, chunk.stage._replace(entries=entries, rows=rows))


def _with_live_dots(state: EntryState, table: ReplicaTable) -> EntryState:
    """Returns an entry's state with all its live dots added to its context.

    This includes dots that the peer has already applied, because it may have lost their data.
    """
    store = read_row(state.store, table).store if type(state.store) is bytes else state.store
    live = CausalContext(table, state.data_type.dots(store))
    return state._replace(store=store, context=state.context.union(live))
