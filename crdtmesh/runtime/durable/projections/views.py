"""Forwards calls to SQL views, and changes to their rows, from the runtime to the node's query service."""

from collections.abc import Callable, Mapping

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.projections.tracks import state_of
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import CallTuple, Turn
from crdtmesh.runtime.model.phases import TurnKind, TurnPhase
from crdtmesh.runtime.state.history.view_rows import ViewTable
from crdtmesh.runtime.state.linearizable_registers import live_lineage
from crdtmesh.runtime.turns.replies.replies import Replies


class ViewCalls:
    """Passes calls of views to the node's query service, and replies. A view is an SQL query of a projection's rows.

    Attributes:
        on_query: gets the number of a turn and its call. The service must later call `answer` or `fail`.
        on_change: gets the key of each changed opaque state or related hidden entry, if any view table is declared.
    """

    def __init__(self, kernel: Kernel, replies: Replies) -> None:
        self._kernel = kernel
        self._replies = replies
        self._has_caught_up = False
        self.on_query: Callable[[int, CallTuple], None] = lambda _number, _call: None
        self.on_change: Callable[[EntryKey], None] = lambda _: None

    def declare(self, tables: Mapping[ActorAddress, ViewTable]) -> None:
        """Sets the view table of each projection that has views, replacing all earlier tables."""
        self._kernel.view_tables = dict(tables)

    def changed(self, key: EntryKey) -> None:
        """Reports a changed entry to the SQL query service, because the entry may hold rows that views query."""
        if self._kernel.view_tables:
            self.on_change(key)

    def wanted_rows(self, batch: PackedBatch) -> list[bytes]:
        """Returns the transferred rows for `changed`: all, while a view has tables."""
        return batch.all_if(bool(self._kernel.view_tables))

    def is_partial(self, actor: ActorAddress) -> bool:
        """Whether a projection's SQL view table is incomplete, because some of its states were not stored as rows."""
        lineage = live_lineage(self._kernel.replica.written(state_of(actor)))
        return bool(lineage.places) if lineage.rows is None else lineage.rows.is_partial

    def unavailable(self) -> str:
        """Returns why this node cannot answer SQL view queries yet, or an empty string."""
        self._has_caught_up = self._has_caught_up or self._kernel.lease.may_run_own_work
        if not self._has_caught_up:
            return "this node has not caught up with the others since it started"
        return ""

    def take(self, turn: Turn, now_ns: int) -> None:
        """Forwards a call of an SQL view to the query service, which later calls `answer` or `fail`."""
        del now_ns
        turn.kind, turn.phase = TurnKind.READ, TurnPhase.HELD
        self.on_query(turn.number, turn.as_call())

    def answer(self, number: int, type_url: str, payload: bytes) -> None:
        """Replies to a call of an SQL view with the query's result.

        The reply is held until this node's writes, which it may reflect, are on disk.
        """
        if (turn := self._kernel.live.get(number)) is not None:
            self._replies.hold(turn, type_url, payload)

    def fail(self, number: int, code: ErrorCode, message: str) -> None:
        """Ends a call of an SQL view with an error."""
        if (turn := self._kernel.live.get(number)) is not None:
            self._replies.fail(turn, code, Outcome.NOT_APPLIED, message)
