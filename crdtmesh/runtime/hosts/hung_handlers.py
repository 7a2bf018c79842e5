"""The handlers of concurrent actors that have not ended although the node has abandoned their turns.

Abandoning a turn frees its slot at the node, but a thread that cannot be cancelled still holds the host's. Such a host
looks idle, and would attract the calls of healthy hosts. It answers the turn when the handler finally ends.
"""

from collections import Counter
from typing import Final, NamedTuple

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.messages import HostId

# The most slots that an actor can have at one host. Further hung handlers would change no decision.
_HANDLERS_MAX: Final = 4_096


class HungActor(NamedTuple):
    """A declared actor at a host at which it has hung handlers."""

    host: HostId
    actor: ActorAddress


class HungHandlers:
    """The abandoned turns that their hosts have not answered.

    Attributes:
        counts: the number of such turns; empty on a healthy node.
    """

    def __init__(self) -> None:
        self.counts: Final[Counter[HungActor]] = Counter()
        self._by_turn: dict[int, HungActor] = {}

    def add(self, host: HostId, actor: ActorAddress, turn: int) -> None:
        """Records that a turn was abandoned."""
        hung = HungActor(host, declared_as(actor))
        if self.counts[hung] < _HANDLERS_MAX:
            self._by_turn[turn] = hung
            self.counts[hung] += 1

    def ended(self, host: HostId, turn: int) -> bool:
        """Records a host's late answer. Returns True if it was the actor's last hung handler at that host."""
        hung = self._by_turn.get(turn)
        if hung is None or hung.host != host:
            return False
        del self._by_turn[turn]
        self.counts[hung] -= 1
        if self.counts[hung]:
            return False
        del self.counts[hung]
        return True

    def host_lost(self, host: HostId) -> None:
        """Forgets the turns of a host."""
        for turn in list(self._by_turn):
            self.ended(host, turn)

    def includes(self, host: HostId, actor: ActorAddress) -> bool:
        """Whether an actor, or any instance of its template, has a hung handler at a host."""
        return HungActor(host, declared_as(actor)) in self.counts
