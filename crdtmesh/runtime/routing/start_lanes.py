"""The queues of the `Pacer`. Actors share a *lane* only if they wait for the same thing."""

from collections import OrderedDict, deque
from typing import Final, NamedTuple

from crdtmesh.common.pacing import LOADS_MAX
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import Phase, TurnPhase


class Target(NamedTuple):
    """Identifies a lane. It has neither a peer nor a host if no reachable node can run the actor.

    Attributes:
        peer: the node to which the actor's calls go.
        host: the id of the first local host that declares the actor, if it runs here.
        may_load: the actor may first have to read its state from a majority.
    """

    peer: str = ""
    host: int | None = None
    may_load: bool = False

    @property
    def loads_here(self) -> bool:
        """Whether a start makes this node read from a majority."""
        return self.may_load and not self.peer


NO_TARGET: Final = Target()


class Lane:
    """A queue of actors. The templates take turns, so that a few instances do not wait for another template's many."""

    def __init__(self) -> None:
        self._by_template: OrderedDict[str, deque[ActorAddress]] = OrderedDict()
        self._unstarted: list[Turn] = []

    @property
    def has_actors(self) -> bool:
        """Whether an actor waits."""
        return bool(self._by_template)

    @property
    def is_idle(self) -> bool:
        """Whether neither an actor nor a turn waits."""
        return not (self._by_template or self._unstarted)

    @property
    def is_full(self) -> bool:
        """Whether `LOADS_MAX` of its turns wait for a load or for their host. Running handlers do not count."""
        return len(self._unstarted) >= LOADS_MAX

    def push(self, actor: ActorAddress) -> None:
        """Queues an actor."""
        if actor.parent not in self._by_template:
            self._by_template[actor.parent] = deque()
        self._by_template[actor.parent].append(actor)

    def pop(self) -> ActorAddress:
        """Removes and returns the next actor."""
        template, actors = self._by_template.popitem(last=False)
        actor = actors.popleft()
        if actors:
            self._by_template[template] = actors
        return actor

    def move_to(self, other: Lane) -> None:
        """Moves all actors to the end of another lane."""
        for template, actors in self._by_template.items():
            other._by_template.setdefault(template, deque()).extend(actors)
        self._by_template.clear()

    def started(self, turn: Turn | None) -> None:
        """Counts an actor's new turn, if it waits for a load or for its host."""
        if turn is not None and _is_unstarted(turn):
            self._unstarted.append(turn)

    def refresh(self) -> None:
        """Forgets the turns whose wait has ended."""
        self._unstarted = [turn for turn in self._unstarted if _is_unstarted(turn)]


def _is_unstarted(turn: Turn) -> bool:
    activation = turn.activation
    if activation is None or turn.phase is not TurnPhase.QUEUED:
        return False
    return activation.phase is Phase.LOADING or activation.is_blocked
