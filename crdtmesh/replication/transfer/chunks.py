"""Chunks of a shard: a STAGE is noted with stores or rows as they are at hand, and encoded with whole entries."""

from typing import Any, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.state.events import AnyType, EntryName, EntryState
from crdtmesh.replication.state.rows import read_row, write_row
from crdtmesh.replication.transfer import messages


class Unwritten(NamedTuple):
    """An entry whose row is yet to be written."""

    name: EntryName
    data_type: AnyType
    store: Any


class Chunk(NamedTuple):
    """A STAGE message that is yet to be encoded.

    Attributes:
        numbers: of all its entries.
        stage: with the stores of entries, or their rows, and the dots that the peer lacks; without `rows`.
        rows: of further entries, some yet to be written.
        is_long: it has copies, and is to be encoded in a thread.
    """

    numbers: list[int]
    stage: messages.Stage
    rows: list[bytes | Unwritten]
    is_long: bool


def encode_chunk(table: ReplicaTable, chunk: Chunk) -> bytes:
    """The body of the STAGE; changes nothing, so a thread may do it."""
    rows = tuple([each if isinstance(each, bytes) else write_row(*each, table) for each in chunk.rows])
    entries = tuple([_whole(each, table) for each in chunk.stage.entries])
    return messages.encode_stage(table, chunk.stage._replace(entries=entries, rows=rows))


def _whole(state: EntryState, table: ReplicaTable) -> EntryState:
    """An entry with all of its dots: the peer's copy may lack some that its E has."""
    store = read_row(state.store, table).store if type(state.store) is bytes else state.store
    live = CausalContext(table, state.data_type.dots(store))
    return state._replace(store=store, context=state.context.union(live))
