"""Queue of calls that have no place yet.

A call waits when the owner of its actor is known but out of reach, or does not see itself as the owner: views of the
members differ for a moment, a link is being made, or the owner has died and the others don't know it yet. Nothing has
run so far, so it is placed again and again, ever more seldom, until it has waited for `PLACE_WAIT_NS`; then its caller
is told.

A call that needs rights of a bounded counter that this node is about to take back (`Kernel.awaited_rights`) waits here
too.
"""

from heapq import heappop, heappush
from typing import Final

from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.phases import TimedTask, TurnPhase
from crdtmesh.runtime.registry.records import Turn

RETRY_NS: Final = 100_000_000
"""A tenth of a second: a view is a gossip interval (0.2 s) behind, a link a round trip."""

RETRY_PART: Final = 8
"""A call that has waited for long is tried again after an eighth of that: thousands may wait for one dead node."""

PLACE_WAIT_NS: Final = 30_000_000_000
"""A node that died is declared dead after five seconds as a rule, and after 25 where nobody confirms the suspicion.
Only then another one takes its actors over. Callers with less patience have a deadline that says so."""


class Unplaced:
    """The calls that wait for a place."""

    def __init__(self, kernel: Kernel) -> None:
        self._timers = kernel.timers
        self._live = kernel.live
        self._waiting: list[tuple[int, int]] = []

    def accept(self, turn: Turn, now_ns: int) -> None:
        """A call that had a place has lost it; it may wait for another one from now on."""
        if not turn.place_until_ns:
            turn.place_until_ns = now_ns + PLACE_WAIT_NS

    def wait(self, turn: Turn, now_ns: int) -> bool:
        """Has a call wait for its next try; False when it has waited for long enough."""
        self.accept(turn, now_ns)
        if now_ns >= turn.place_until_ns:
            return False
        turn.phase = TurnPhase.QUEUED
        turn.tried = ()
        waited_ns = now_ns - (turn.place_until_ns - PLACE_WAIT_NS)
        again_ns = now_ns + max(RETRY_NS, waited_ns // RETRY_PART)
        heappush(self._waiting, (again_ns, turn.number))
        self._timers.arm_by(TimedTask.RETRY, again_ns)
        return True

    def due(self, now_ns: int) -> list[Turn]:
        """The calls whose next try is due; those that ended meanwhile are gone."""
        turns = []
        while self._waiting and self._waiting[0][0] <= now_ns:
            turn = self._live.get(heappop(self._waiting)[1])
            if turn is not None and turn.phase is TurnPhase.QUEUED and turn.is_due:
                turns.append(turn)
        return turns

    def hurry(self, now_ns: int) -> None:
        """Makes the next try of all waiting calls due: the place or the rights that they wait for may have come."""
        self._waiting = sorted((now_ns, number) for _, number in self._waiting)
        self._timers.arm_by(TimedTask.RETRY, now_ns)

    def next_ns(self) -> int | None:
        """When there is something to do."""
        return self._waiting[0][0] if self._waiting else None
