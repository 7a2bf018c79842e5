"""Drafts of chunks of a shard: noted on the loop, and encoded at once or in a thread; see `anti_entropy.drafts`."""

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.context import CausalContext
from crdtmesh.crdts.dots import ReplicaTable
from crdtmesh.replication.aside import Aside
from crdtmesh.replication.state.events import AnyType, EntryName, EntryState
from crdtmesh.replication.state.rows import read_row, write_row
from crdtmesh.replication.transfer import messages


class Unwritten(NamedTuple):
    """An entry whose row is yet to be written."""

    name: EntryName
    data_type: AnyType
    store: Any


class StageDraft(Aside):
    """A STAGE message that is yet to be encoded.

    Args:
        stage: with the stores of entries, or their rows, and the dots that the peer lacks; without `rows`.
        rows: of further entries, some yet to be written.
        is_apart: the driver is to have it encoded in a thread.

    Attributes:
        is_apart: as given.
        body: of the message; empty before `work`.
        send: sends it, where it was encoded in a thread.
    """

    __slots__ = ("_rows", "_stage", "_table", "body", "is_apart", "send")

    def __init__(
        self, table: ReplicaTable, stage: messages.Stage, rows: Sequence[bytes | Unwritten], *, is_apart: bool
    ) -> None:
        self._table: Final = table
        self._stage: Final = stage
        self._rows: Final = rows
        self.is_apart: Final = is_apart
        self.body = b""
        self.send: Callable[[], None]

    def work(self) -> None:
        """Encodes the message."""
        rows = tuple([each if isinstance(each, bytes) else write_row(*each, self._table) for each in self._rows])
        entries = tuple(map(self._whole, self._stage.entries))
        self.body = messages.encode_stage(self._table, self._stage._replace(entries=entries, rows=rows))

    def use(self) -> None:
        """Sends the message."""
        self.send()

    def _whole(self, state: EntryState) -> EntryState:
        """An entry with all of its dots: the peer's copy may lack some that its E has."""
        store = read_row(state.store, self._table).store if type(state.store) is bytes else state.store
        live = CausalContext(self._table, state.data_type.dots(store))
        return state._replace(store=store, context=state.context.union(live))
