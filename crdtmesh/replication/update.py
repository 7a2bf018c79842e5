"""An update and its result. The update's operations and options travel as one value from the endpoint to the shard."""

from collections.abc import Collection, Sequence
from typing import Final

from crdtmesh.crdts.core.base import Touched
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.json.json_places import PLACES_MAX, places_written
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.levels import Level
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.options import ENTRY_BYTES_MAX
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.state.entries.entry import EntryView, Snapshot
from crdtmesh.replication.state.entries.operation_ids import NO_ANSWER, Answer, IdSource
from crdtmesh.replication.state.entries.operation_sizes import size_of

Part = tuple[EntryKey, Sequence[Operation]]
"""One entry of an update, and its operations."""


class Update:
    """Operations on one entry, or on several entries of one shard, that are applied atomically as one event.

    This is not a named tuple, because every writing turn creates one and a compiled class is faster to construct.

    Attributes:
        key: the first entry. It is created by the first operation that has an effect.
        operations: applied in order, each to the result of the previous operation.
        others: further entries with their operations. An entry may be listed only once.
        operation_id: idempotency key. An update whose id was already applied is skipped. Empty for none.
        id_source: who chose that id.
        owner: the stored work for which that id is held (`operation_ids.adding`); empty for none.
        ttl_ms: the entries live for at least this long from now; 0 removes their expiry. If None, the `ttl_rules`
            option applies, and without a matching rule the expiry is unchanged. An update without operations changes
            only the expiry.
        level: the consistency level to reach before the acknowledgement. If None, the level of the actor that owns the
            state applies, or else `local`.
        timeout_ms: limit for the whole call; 0 selects the node's default.
        wants_value: whether the reply includes the entry's new value, which costs O(state).
        view: the open snapshot of the turn that made the update. The operations are computed against it.
        is_linearizable: True for a linearizable register. Each write replaces both value and expiry, even if the entry
            has expired.
        inside: the entries whose expiry time is embedded in their new value, instead of being given by `ttl_ms`.
        companions: hidden entries that a turn writes with its state, such as outbox calls (`state.durable_calls`).
        answer: the reply to store with the operation id.
        is_batch: True if the update changes several entries, or has a ttl or an operation id. A ttl or id does not
            count for an actor's turn or a linearizable write, because these check for duplicates themselves.
        is_rewrite: the operations leave an actor's state as it is, and so do not renew its lifetime (`lifetimes`).
        early_under: the promised ballot of a write that may be sent before its commit (`early_sends`), or None.
        precomputed: the `OffloadedUpdate` that precomputed this update in a thread, if any.
    """

    __slots__ = (
        "answer",
        "companions",
        "early_under",
        "id_source",
        "inside",
        "is_batch",
        "is_linearizable",
        "is_rewrite",
        "key",
        "level",
        "operation_id",
        "operations",
        "others",
        "owner",
        "precomputed",
        "timeout_ms",
        "ttl_ms",
        "view",
        "wants_value",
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
        is_linearizable: bool = False,
        inside: Collection[EntryKey] = (),
        companions: Sequence[Part] = (),
        answer: Answer = NO_ANSWER,
        id_source: IdSource = IdSource.CLIENT,
        is_rewrite: bool = False,
        owner: bytes = b"",
        early_under: Ballot | None = None,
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
        self.is_linearizable: Final = is_linearizable
        self.inside: Final = inside
        self.companions: Final = companions
        self.id_source: Final = id_source
        self.is_rewrite: Final = is_rewrite
        self.owner: Final = owner
        self.answer: Final = answer
        self.early_under: Final = early_under
        self.precomputed: OffloadedWork | None = None
        is_apart = view is None and not is_linearizable
        self.is_batch: Final = True if others else is_apart and (operation_id != "" or ttl_ms is not None)

    @property
    def parts(self) -> list[Part]:
        """All entries with their operations, starting with `key`."""
        return [(self.key, self.operations), *self.others]

    @property
    def is_read_only(self) -> bool:
        """Whether the update only reads a linearizable register: it has no operations, and `is_batch` is False.

        A majority then confirms the current value, which is written again if necessary.
        """
        return not self.operations and not self.is_batch

    def with_companions(self, companions: Sequence[Part]) -> Update:
        """Returns a copy with different `companions`.

        Resets `level`, `timeout_ms`, `wants_value`, `early_under` and `precomputed`.
        """
        return Update(
            self.key,
            self.operations,
            self.others,
            operation_id=self.operation_id,
            ttl_ms=self.ttl_ms,
            view=self.view,
            is_linearizable=self.is_linearizable,
            inside=self.inside,
            companions=companions,
            answer=self.answer,
            id_source=self.id_source,
            is_rewrite=self.is_rewrite,
            owner=self.owner,
        )

    def with_parts(self, parts: Sequence[Part], inside: Collection[EntryKey] = ()) -> Update:
        """Returns a copy with different entries, operations and `inside`, and without `companions` and `answer`."""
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
            is_linearizable=self.is_linearizable,
            inside=inside,
        )
        update.precomputed = self.precomputed
        return update


class UpdateResult:
    """The effect of an update in memory. It is not durable until `Committed` is emitted for the update's ticket.

    Attributes:
        event: the dot range of the update; None if no operation had an effect.
        touched: the elements of the first entry that changed, or WHOLE; empty if there was no effect.
        entry: the first entry after the update.
        others: the further entries after the update, in the order in which they were listed.
    """

    __slots__ = ("entry", "event", "others", "touched")

    def __init__(
        self, event: EventRun | None, touched: Touched, entry: EntryView, others: Sequence[EntryView] = ()
    ) -> None:
        self.event: Final = event
        self.touched: Final = touched
        self.entry: Final = entry
        self.others: Final = others


def require_size(update: Update) -> None:
    """Checks that an update of several entries fits in one message.

    Raises:
        LimitExceeded: the update is larger than the limit for one entry.
    """
    size = size_of(update.operations)
    for _, operations in (*update.others, *update.companions):
        size += size_of(operations)
    if size > ENTRY_BYTES_MAX:
        raise LimitExceeded(f"an update of at most {ENTRY_BYTES_MAX} bytes expected, {size} found; split it")
    if update.others:
        documents = [operations for key, operations in update.parts if key.type_name == "JsonDocument"]
        places = sum([places_written(operation) for operations in documents for operation in operations])
        if places > PLACES_MAX:
            raise LimitExceeded(
                f"an update of at most {PLACES_MAX} objects, lists and scalars expected, {places} found; split it"
            )
