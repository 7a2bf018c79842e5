"""Update: operations on entries with their options, as one value from the edge of a node to the shard."""

from collections.abc import Collection, Sequence
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.levels import Level
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entry import Snapshot
from crdtmesh.replication.state.operation_ids import NO_ANSWER, Answer

Part = tuple[EntryKey, Sequence[Operation]]
"""One entry of an update, and its operations."""


class Update:
    """Operations on an entry, or on several of one shard. They are one event: all of them, or none.

    One is made for each turn that writes, so it is no named tuple: a compiled class is made faster.

    Attributes:
        key: the entry; it comes into being with its first effect.
        operations: in order, each computed on the state that the one before it left.
        others: further entries, each once, with their operations.
        operation_id: an update that was done under this id is not done again; empty for none.
        ttl_ms: the entries live for so long from now, or longer if they do already; 0 ends their expiry. None: by the
            rules of the options, else as it is. Without operations the expiry alone is changed.
        level: how many voters have the update when it is acknowledged; None: the level of the state's actor, else
            this node.
        timeout_ms: for the whole call; 0 is the node's default.
        wants_value: the reply holds the new value of the entry, which takes O(state).
        view: the open snapshot of the turn that did this, against which the operations are computed.
        is_agreed: writes of the entry have one order: each replaces value and expiry, also of an expired entry.
        inside: entries whose new value holds its own expiry.
        beside: entries that a turn writes beside its state, such as kept calls (`state.durable_calls`).
        answer: is kept with the operation id.
        is_batch: it changes several entries, or an expiry or operation ids outside of turns and agreed writes. These
            two have looked before whether they were done already.
        worked_out: the `OffloadedUpdate` that did all this beside the loop; None for none.
    """

    __slots__ = (
        "answer",
        "beside",
        "inside",
        "is_agreed",
        "is_batch",
        "key",
        "level",
        "operation_id",
        "operations",
        "others",
        "timeout_ms",
        "ttl_ms",
        "view",
        "wants_value",
        "worked_out",
    )

    def __init__(  # noqa: PLR0913 - one for each attribute
        self,
        key: EntryKey,
        operations: Sequence[Operation],
        others: Sequence[Part] = (),
        *,
        operation_id: str = "",
        ttl_ms: int | None = None,
        level: Level | None = None,
        timeout_ms: int = 0,
        wants_value: bool = True,
        view: Snapshot | None = None,
        is_agreed: bool = False,
        inside: Collection[EntryKey] = (),
        beside: Sequence[Part] = (),
        answer: Answer = NO_ANSWER,
    ) -> None:
        self.key: Final = key
        self.operations: Final = operations
        self.others: Final = others
        self.operation_id: Final = operation_id
        self.ttl_ms: Final = ttl_ms
        self.level: Final = level
        self.timeout_ms: Final = timeout_ms
        self.wants_value: Final = wants_value
        self.view: Final = view
        self.is_agreed: Final = is_agreed
        self.inside: Final = inside
        self.beside: Final = beside
        self.answer: Final = answer
        self.worked_out: OffloadedWork | None = None
        is_apart = view is None and not is_agreed
        self.is_batch: Final = True if others else is_apart and (operation_id != "" or ttl_ms is not None)

    @property
    def parts(self) -> list[Part]:
        """All entries, the first one first."""
        return [(self.key, self.operations), *self.others]

    @property
    def only_looks(self) -> bool:
        """Whether it changes nothing: an agreed value is confirmed by it, and written again where that is needed."""
        return not self.operations and not self.is_batch

    def leaving(self, beside: Sequence[Part]) -> "Update":
        """The same update with something else beside its entries."""
        return Update(
            self.key,
            self.operations,
            self.others,
            operation_id=self.operation_id,
            ttl_ms=self.ttl_ms,
            view=self.view,
            is_agreed=self.is_agreed,
            inside=self.inside,
            beside=beside,
            answer=self.answer,
        )

    def doing(self, parts: Sequence[Part], inside: Collection[EntryKey] = ()) -> "Update":
        """The same update with other operations for its entries."""
        (key, operations), *others = parts
        update = Update(
            key,
            operations,
            others,
            operation_id=self.operation_id,
            ttl_ms=self.ttl_ms,
            level=self.level,
            timeout_ms=self.timeout_ms,
            wants_value=self.wants_value,
            view=self.view,
            is_agreed=self.is_agreed,
            inside=inside,
        )
        update.worked_out = self.worked_out
        return update
