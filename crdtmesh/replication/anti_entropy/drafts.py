"""Drafts of messages that repair entries: the content is noted, and encoded at once or in a thread.

A draft with a long entry is encoded from a copy. Its content is true of the moment when it was made, as with every
message that was on its way for a while.
"""

from collections.abc import Callable
from typing import Any, Final

from crdtmesh.crdts.context import CausalContext
from crdtmesh.crdts.dots import Dot, ReplicaTable
from crdtmesh.replication import messages
from crdtmesh.replication.aside import Aside
from crdtmesh.replication.options import REPAIR_BYTES_MAX
from crdtmesh.replication.state.events import EntryState
from crdtmesh.replication.state.rows import read_row


class Draft(Aside):
    """A REPAIR message that is yet to be encoded.

    Args:
        theirs: the events that the peer has applied.
        repair: with whole stores, or rows of entries, in place of the parts that the peer lacks.
        is_apart: the driver is to have it worked out.

    Attributes:
        is_apart: as given.
        asks: for an acknowledgement.
        body: of the message; empty before `work`.
        send: sends it, where it was encoded in a thread.
    """

    __slots__ = ("_repair", "_table", "_theirs", "asks", "body", "is_apart", "send")

    def __init__(
        self, table: ReplicaTable, theirs: CausalContext, repair: messages.Repair, *, is_apart: bool = False
    ) -> None:
        self._table: Final = table
        self._theirs: Final = theirs
        self._repair: Final = repair
        self.is_apart: Final = is_apart
        self.asks: Final = repair.wants_ack
        self.body = b""
        self.send: Callable[[], None]

    def work(self) -> None:
        """Encodes the message."""
        kept: list[Dot] = []
        repair = self._repair
        entries = tuple(each._replace(store=self._lacking(each, kept)) for each in repair.entries)
        base = repair.base.difference(CausalContext(self._table, kept)) if kept else repair.base
        self.body = messages.encode_repair(self._table, repair._replace(entries=entries, base=base))

    def use(self) -> None:
        """Sends the message."""
        self.send()

    def cut_down(self) -> bool:
        """Leaves out all entries if they are too large for a message together; whether they are."""
        if len(self.body) <= REPAIR_BYTES_MAX:
            return False
        self.body = messages.encode_repair(self._table, self._repair._replace(entries=(), spans=()))
        return True

    def _lacking(self, state: EntryState, kept: list[Dot]) -> Any:
        """The part of an entry's store that the peer has not applied; the live dots that it has are added to `kept`."""
        data_type, store, theirs = state.data_type, state.store, self._theirs
        if type(store) is bytes:
            store = read_row(store, self._table).store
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
