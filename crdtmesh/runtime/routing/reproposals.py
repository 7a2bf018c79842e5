"""Plain writes of a register on whose value all voters had agreed meanwhile: they are made again, by agreement.

    n0 is cut off. At n1 a majority agrees on anna. n0 knows a plain register, and acknowledges bert.

Its write has no ballot, so anna stands when the cut heals. The next node to write the value under a ballot writes bert
again first (`RegisterUpdates`). Here a node sees to it that this happens: the one that took the write at once, the
others after a while, since that node may be gone.
"""

from typing import Final

from crdtmesh.replication.agreement.registers import REGISTER_TYPE, unheard
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import address_of
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.phases import TimedTask, TurnKind
from crdtmesh.runtime.registry.records import Turn
from crdtmesh.runtime.routing.router import Router
from crdtmesh.runtime.turns.dispatch import Turns

_SECOND_NS: Final = 1_000_000_000

# Of one try, and until the next one.
_ATTEMPT_NS: Final = 5 * _SECOND_NS

_FALLBACK_DELAY_NS: Final = 10 * _SECOND_NS


class Reproposals:
    """The registers of one node that hold such writes."""

    def __init__(self, kernel: Kernel, router: Router, turns: Turns) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._router = router
        self._turns = turns
        # By entry: when to see to it.
        self._due_ns: dict[EntryKey, int] = {}

    def changed(self, key: EntryKey, *, now_ns: int) -> None:
        """An entry has changed. Complexity: O(1) for all but registers with concurrent values."""
        if key.type_name != REGISTER_TYPE or key in self._due_ns:
            return
        entry = self._replica.written(key)
        cell = None if entry is None else unheard(entry.store)
        if cell is not None:
            is_own = cell[1] == self._replica.replica_id
            due_ns = self._due_ns[key] = now_ns if is_own else now_ns + _FALLBACK_DELAY_NS
            self._kernel.timers.arm_by(TimedTask.REPEAT, due_ns)

    def tick(self, *, now_ns: int) -> None:
        """Has the writes that are due made again, until nothing is left of them."""
        for key in [key for key, due_ns in self._due_ns.items() if due_ns <= now_ns]:
            entry = self._replica.written(key)
            if entry is None or unheard(entry.store) is None:
                del self._due_ns[key]
                continue
            self._due_ns[key] = now_ns + _ATTEMPT_NS
            number = next(self._turns.numbers)
            call = (number, address_of(key.system, key.key), "", "", b"", 0, None)
            turn = self._kernel.live[number] = Turn(number, None, call, now_ns + _ATTEMPT_NS)
            turn.kind, turn.is_one_way = TurnKind.UPDATE, True
            turn.update = Update(key, (), wants_value=False)  # it changes nothing but what it finds
            self._router.place_update(turn, turn.update, now_ns=now_ns)

    def next_ns(self) -> int | None:
        """When `tick` is wanted."""
        return min(self._due_ns.values(), default=None)
