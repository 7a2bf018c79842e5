"""The results of pipes that are too large for the record of their route (`pending_routes`).

Each is a hidden entry in the shard of the first actor, written just before the turn. It is removed when its route has
succeeded or its work has ended. A result that no stored work of this mesh owns expires instead.

A subscriber's large result that a reply action awaits is stored likewise. Its key has the stamp of the turn's write, so
that an attempt which is preempted cannot replace the result of the attempt that took effect.
"""

from contextlib import suppress
from itertools import islice
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import Answer
from crdtmesh.replication.update import Update
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.state.durable_calls import turn_name
from crdtmesh.runtime.turns.deduplication.retry_records import next_stamp
from crdtmesh.runtime.turns.deduplication.task_pins import StoredWork

PIPED_BYTES_MAX: Final = VALUE_SIZE_BYTES_MAX - 1_024

_MARK: Final = companion_kinds.PIPED_RESULT.mark
_TYPE: Final = companion_kinds.PIPED_RESULT.type_name

_SWEEP_NS: Final = 60_000_000_000
_SWEEP_MAX: Final = 1_024
# The pause between sweeps that find ended work, because each message of a busy topic may leave a result.
_BUSY_SWEEP_NS: Final = 100_000_000


class PipedResults:
    """Stores large piped results, and removes those whose work has ended."""

    def __init__(self, kernel: Kernel, work: StoredWork) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._work = work
        self._pause_ns = _SWEEP_NS
        self._owners: dict[EntryKey, bytes] = {}
        for key in kernel.replica.marked(_TYPE, _MARK):
            self.changed(key)

    def store(self, turn: Turn, state: EntryKey, payload: bytes, *, ttl_ms: int) -> None:
        """Stores a turn's result, if it fits into an entry. `ttl_ms` applies if the turn has no owner."""
        if len(payload) <= PIPED_BYTES_MAX:
            write = [Operation("set", (payload,))]
            self._apply(Update(_key_of(turn, state), write, ttl_ms=None if turn.work.owner else ttl_ms))

    def find(self, turn: Turn, state: EntryKey) -> bytes | None:
        """Returns the result of a turn's first attempt; None if this node does not have it."""
        return self._read(_key_of(turn, state))

    def store_reply(self, turn: Turn, result: Answer) -> None:
        """Stores a result that is too large for the record of its operation id, if a reply action may await it."""
        activation = turn.activation
        if activation is None or activation.key is None or not _has_reply(turn):
            return
        stored = result.type_url.encode() + b"\0" + result.payload
        if len(stored) <= PIPED_BYTES_MAX:
            self._apply(Update(_reply_key(turn, activation.key, next_stamp(activation)), [Operation("set", (stored,))]))

    def find_reply(self, turn: Turn, state: EntryKey, stamp: bytes) -> Answer | None:
        """Returns what `store_reply` has stored for the write with this stamp, or None."""
        stored = self._read(_reply_key(turn, state, stamp)) if _has_reply(turn) else None
        if stored is None:
            return None
        type_url, _, payload = stored.partition(b"\0")
        return Answer(type_url.decode(errors="replace"), payload, stamp)

    def _read(self, key: EntryKey) -> bytes | None:
        view = self._replica.peek(key)
        payload = None if view is None or view.is_hidden else view.value()
        return payload if isinstance(payload, bytes) else None

    def remove(self, turn: Turn, state: EntryKey) -> None:
        """Removes a turn's result, if it is stored."""
        key = _key_of(turn, state)
        if self._replica.peek(key) is not None:
            self._apply(Update(key, [Operation("clear")]))

    def changed(self, key: EntryKey) -> None:
        """Handles a change of a hidden entry, which may be a piped result."""
        try:
            owner = bytes.fromhex(key.key.partition(_MARK)[2].partition("-")[0])
        except ValueError:  # a malformed key from a peer
            return
        if not owner or key.type_name != _TYPE:
            return
        if self._replica.peek(key) is None:
            self._owners.pop(key, None)
        else:
            self._owners[key] = owner
            self._work.expect(owner)
            self._kernel.timers.arm_by(TimedTask.PIPED_RESULTS, self._kernel.now_ns + _SWEEP_NS)

    def tick(self, *, now_ns: int) -> None:
        """Checks some results, round-robin, and removes those whose work has ended."""
        self._pause_ns = _SWEEP_NS
        for key in list(islice(self._owners, _SWEEP_MAX)):
            owner = self._owners[key] = self._owners.pop(key)
            if self._kernel.lease.is_current and not self._work.can_run(owner):
                if len(self._owners) > _SWEEP_MAX:
                    self._pause_ns = _BUSY_SWEEP_NS
                self._apply(Update(key, [Operation("clear")]))

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        return self._kernel.now_ns + self._pause_ns if self._owners else None

    def _apply(self, update: Update) -> None:
        with suppress(CrdtError, ReplicationError):  # a retry then reports the missing result
            self._replica.apply(update, wall_ms=self._kernel.wall_ms)


def _key_of(turn: Turn, state: EntryKey) -> EntryKey:
    name = f"{turn.work.owner.hex()}-{turn_name(turn.actor, turn.operation_id)}"
    return EntryKey(state.system, f"{state.key}{_MARK}{name}", _TYPE)


def _has_reply(turn: Turn) -> bool:
    return turn.work.wants_result and turn.origin is not Origin.JOB


def _reply_key(turn: Turn, state: EntryKey, stamp: bytes) -> EntryKey:
    key = _key_of(turn, state)
    return key._replace(key=f"{key.key}-reply{stamp.hex()}")
