"""Updates of agreed values by the node itself: each is a write under the ballot of an activation, in its queue.

Beside the operations of a register there are two that only such a value has:

    swap(value)                        writes, and tells the value before
    compare_and_set(expected, value)   the same, if the value before is the expected one

A write first puts aside a value that another node had agreed on while it was alone, and that has lost: it is under the
same key, in a map, as for the states of actors.

A value told without a write is confirmed by a majority under the same ballot, since it may have got old.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation, require_operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CrdtError, InvalidOperation
from crdtmesh.replication.agreement.registers import GONE_MS, VERSION_BYTES, decoded, unheard
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.state.expiry import cell_of, expires_ms
from crdtmesh.replication.update import Update
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_REPEATED, STATE_UNCHANGED
from crdtmesh.runtime.registry.kernel import Kernel, Need
from crdtmesh.runtime.registry.records import Activation, Turn
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.reading import EventsLost
from crdtmesh.runtime.state.linearizable_registers import RegisterValue, found_in, state_of, version_of
from crdtmesh.runtime.state.state_lineage import Lineage, stamp
from crdtmesh.runtime.turns.ballot_writes import write_state
from crdtmesh.runtime.turns.history_writes import end_generation, needs_truncation, record_update
from crdtmesh.runtime.turns.replies import Replies
from crdtmesh.runtime.turns.results import refusal
from crdtmesh.runtime.turns.superseded_states import save_superseded

StateEncoder = Callable[[str, PlainValue], bytes]
"""`(type name, plain value) -> bytes` of a `crdtmesh.v1.Value`."""

_COMPARE: Final = "compare_and_set"
_SWAP: Final = "swap"

_PLAIN_OPERATIONS: Final = {"set": ("value",), "clear": ()}
_OPERATIONS: Final = {**_PLAIN_OPERATIONS, _SWAP: ("value",), _COMPARE: ("expected", "value")}


def has_swap(operations: Sequence[Operation]) -> bool:
    """Whether operations are for an agreed value alone, or make one of a register."""
    for operation in operations:  # noqa: SIM110 - `any` costs each update three more function calls
        if operation.name in {_SWAP, _COMPARE}:
            return True
    return False


class _CurrentValue(NamedTuple):
    """The value and history under a key, for a write that goes on from them."""

    found: RegisterValue
    lineage: Lineage


class RegisterUpdates:
    """Applies the updates that `State` makes to agreed values, and to other opaque states."""

    def __init__(self, kernel: Kernel, replies: Replies, encode_state: StateEncoder) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._replies = replies
        self._encode_state = encode_state

    def apply(self, activation: Activation, turn: Turn, update: Update, *, now_ns: int, wall_ms: int) -> None:
        """Applies an update of one entry; the activation has a ballot, and no turn of it is in flight."""
        assert activation.key is not None
        try:
            self._repropose(activation, wall_ms)
            current = self._current_value(activation.key)
            found = current.found
            kind, value = self._decide(update, current, wall_ms)
            if kind is STATE_CHANGED:
                after = RegisterValue(value, version_of(activation.claim.ballot, activation.claim.write_count))
                until_ms = self._until_ms(update, current, wall_ms)
                if turn.outbox_calls:
                    lineage = current.lineage
                    current = current._replace(lineage=lineage._replace(calls=(*lineage.calls, *turn.outbox_calls)))
                if last := current.lineage.events.last:  # every change of an actor's state is in its history
                    if value is None:
                        self._kernel.pass_on(Need.EVENTS_LOST, EventsLost(activation.key, last, True), now_ns)
                    lineage = record_update(self._kernel, activation, turn, current.lineage)
                    current = current._replace(lineage=lineage)
                turn.run = self._write(
                    activation, after, current, update.operation_id, until_ms=until_ms, wall_ms=wall_ms
                )
                turn.has_written = True
                if value is None:
                    end_generation(activation, current.lineage)
            else:
                after = found
                if needs_truncation(self._kernel, activation, current.lineage):
                    turn.run = self._write(activation, found, current, wall_ms=wall_ms)
                    turn.has_written = True
                elif not activation.claim.stamp:  # a found value is confirmed under its own ballot only
                    activation.unconfirmed = self._write(activation, found, current, wall_ms=wall_ms)
        except (CrdtError, ReplicationError) as error:
            code, message = refusal(error)
            self._replies.fail(turn, code, Outcome.NOT_APPLIED, message)
            return
        is_swap = has_swap(update.operations)
        payload = self._encode_state(OPAQUE_TYPE, found.value if is_swap else after.value)
        if is_swap:
            payload = after.version.to_bytes(VERSION_BYTES, "big") + payload
        self._hold(activation, turn, kind, payload, now_ns=now_ns)

    def _repropose(self, activation: Activation, wall_ms: int) -> None:
        """Writes a plain value again that was acknowledged where nobody had heard of the agreement yet."""
        assert activation.key is not None
        entry = self._replica.written(activation.key)
        cell = None if entry is None else unheard(entry.store)
        if cell is None:
            return
        beside = self._replica.written(cell_of(activation.key))
        after = RegisterValue(decoded(cell), version_of(activation.claim.ballot, activation.claim.write_count))
        activation.unconfirmed = self._write(
            activation, after, self._current_value(activation.key), until_ms=expires_ms(beside) or 0, wall_ms=wall_ms
        )

    def write_beside(
        self, activation: Activation, update: Update, operations: Sequence[Operation], *, wall_ms: int
    ) -> tuple[Operation, int]:
        """The write of an actor's state in an update of several entries, and when the value is over; 0 for never.

        Raises:
            InvalidOperation: it is none that an actor's state takes; or this is a value of `compare_and_set`, each of
                which has its own order of writes.
        """
        assert activation.key is not None
        current = self._current_value(activation.key)
        found, value = current.found, current.found.value
        if found.version and value is not None:
            name = activation.key.key
            raise InvalidOperation(
                f"{name!r:.64} holds a value that all voters agree on: change it in a separate update"
            )
        for operation in operations:
            require_operation(OPAQUE_TYPE, operation, _PLAIN_OPERATIONS)
            value = operation.arguments[0] if operation.arguments else None
        until_ms = GONE_MS if value is None else self._until_ms(update, current, wall_ms)
        version = version_of(activation.claim.ballot, activation.claim.write_count)
        lineage = current.lineage.written(stamp(activation.claim.ballot_bytes, activation.claim.write_count))
        state = opaque.to_plain(state_of(value, version), lineage._replace(until_ms=until_ms))
        return Operation("set", (state,)), until_ms

    def found(self, key: EntryKey, *, wall_ms: int) -> None:
        """Makes an entry that holds nothing, if no node counts for its system yet.

        Nodes begin to count for a system with its first entry, and a majority is asked before the first write.

        A new node may be asked before it has heard which nodes count. The entry is there then, or on its way:

            d gets the push of a lock that is held, but not the voter list. Somebody asks d for the lock. If d wrote
            anything that stays, it would take the place of the value that all voters had agreed on.

        Raises:
            CrdtError, ReplicationError: nothing was changed.
        """
        if not self._replica.voters(key.system) and self._replica.written(key) is None:
            self._replica.update(key, [Operation("set", (None,)), Operation("clear")], ticket=None, wall_ms=wall_ms)

    def _current_value(self, key: EntryKey) -> _CurrentValue:
        entry = self._replica.written(key)
        kept = None if entry is None else opaque.current(entry.store)
        found = found_in(kept)
        if entry is not None and entry.is_hidden:
            found = found._replace(value=None)
        return _CurrentValue(found, opaque.lineage_of(kept))

    def _decide(self, update: Update, current: _CurrentValue, wall_ms: int) -> tuple[str, PlainValue]:
        """Whether an update changes anything, and the value that it leaves."""
        before = current.found.value
        if update.operation_id and (
            current.lineage.has_done(update.operation_id, wall_ms=wall_ms)
            or self._replica.has_done(update.key, update.operation_id, wall_ms=wall_ms)
        ):
            return STATE_REPEATED, before
        value = before
        for operation in update.operations:
            require_operation(OPAQUE_TYPE, operation, _OPERATIONS)
            if operation.name == _COMPARE and values.encode(value) != values.encode(operation.arguments[0]):
                return STATE_UNCHANGED, before
            value = operation.arguments[-1] if operation.arguments else None
        is_idle = before is None and value is None and not has_swap(update.operations)
        return STATE_UNCHANGED if is_idle or not (update.operations or update.ttl_ms) else STATE_CHANGED, value

    def _write(
        self,
        activation: Activation,
        after: RegisterValue,
        current: _CurrentValue,
        operation_id: str = "",
        *,
        until_ms: int | None = None,
        wall_ms: int,
    ) -> EventRun | None:
        assert activation.key is not None
        entry = self._replica.written(activation.key)
        lost = [] if entry is None else opaque.given_way(entry.store)
        if lost:
            superseded_key = activation.key._replace(type_name=opaque.LOSERS_TYPE)
            put = [Operation("put", (name, found_in(kept).value)) for name, kept in lost[::-1]]
            save_superseded(self._replica, superseded_key, put, wall_ms=wall_ms)
        return write_state(
            self._replica,
            activation,
            state_of(*after),
            current.lineage if after.value is not None else current.lineage.beginning_anew(),
            operation_id=operation_id,
            until_ms=GONE_MS if after.value is None else until_ms,
            wall_ms=wall_ms,
        )

    def _until_ms(self, update: Update, current: _CurrentValue, wall_ms: int) -> int:
        """When the value is over; an update that is no swap makes it live longer, and never shorter."""
        before_ms = 0 if current.found.value is None else current.lineage.until_ms
        if update.ttl_ms is None:
            return before_ms
        until_ms = wall_ms + update.ttl_ms if update.ttl_ms else 0
        return until_ms if has_swap(update.operations) or not until_ms else max(until_ms, before_ms)

    def _hold(self, activation: Activation, turn: Turn, kind: str, payload: bytes, *, now_ns: int) -> None:
        if turn.has_written:
            self._replies.hold_seen(activation, turn, kind, payload, now_ns=now_ns)
            return
        self._replies.hold_read_only(activation, turn, kind, payload, now_ns=now_ns)
