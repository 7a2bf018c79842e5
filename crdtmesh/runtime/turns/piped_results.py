"""The results of pipes that are too large for the record of their route (`pending_routes`).

Each is a hidden entry in the shard of the first actor, written just before the turn. It is removed when its route has
succeeded or its work has ended. A result that no stored work of this mesh owns expires instead.
"""

from contextlib import suppress
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.update import Update
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.phases import TimedTask
from crdtmesh.runtime.registry.records import Turn
from crdtmesh.runtime.state.durable_calls import turn_name
from crdtmesh.runtime.turns.task_pins import StoredWork

PIPED_BYTES_MAX: Final = VALUE_SIZE_BYTES_MAX - 1_024

_MARK: Final = f"{SEPARATOR}piped{SEPARATOR}"
_TYPE: Final = "LWWRegister"

_SWEEP_NS: Final = 60_000_000_000
_SWEEP_MAX: Final = 1_024


class PipedResults:
    """Stores large piped results, and removes those whose work has ended."""

    def __init__(self, kernel: Kernel, work: StoredWork) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._work = work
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
        view = self._replica.peek(_key_of(turn, state))
        payload = None if view is None or view.is_hidden else view.value()
        return payload if isinstance(payload, bytes) else None

    def remove(self, turn: Turn, state: EntryKey) -> None:
        """Removes a turn's result, if it is stored."""
        key = _key_of(turn, state)
        if self._replica.peek(key) is not None:
            self._apply(Update(key, [Operation("clear")]))

    def changed(self, key: EntryKey) -> None:
        """Handles a change of a hidden entry, which may be a piped result."""
        owner = key.key.partition(_MARK)[2].partition("-")[0]
        if not owner or key.type_name != _TYPE:
            return
        if self._replica.peek(key) is None:
            self._owners.pop(key, None)
        else:
            self._owners[key] = bytes.fromhex(owner)
            self._work.expect(self._owners[key])
            self._kernel.timers.arm_by(TimedTask.PIPED_RESULTS, self._kernel.now_ns + _SWEEP_NS)

    def tick(self, *, now_ns: int) -> None:
        """Checks some results, round-robin, and removes those whose work has ended."""
        for key in list(self._owners)[:_SWEEP_MAX]:
            owner = self._owners[key] = self._owners.pop(key)
            if self._kernel.lease.is_current and not self._work.can_run(owner):
                self._apply(Update(key, [Operation("clear")]))

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None."""
        return self._kernel.now_ns + _SWEEP_NS if self._owners else None

    def _apply(self, update: Update) -> None:
        with suppress(CrdtError, ReplicationError):  # a retry then reports the missing result
            self._replica.apply(update, wall_ms=self._kernel.wall_ms)


def _key_of(turn: Turn, state: EntryKey) -> EntryKey:
    name = f"{turn.work.owner.hex()}-{turn_name(turn.actor, turn.operation_id)}"
    return EntryKey(state.system, f"{state.key}{_MARK}{name}", _TYPE)
