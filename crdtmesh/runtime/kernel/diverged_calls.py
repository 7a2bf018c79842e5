"""Nested writes that a retry has made again with another argument (`nested_calls.DIVERGED`), for `status`.

If the argument differed only in a timestamp or a random id, the write was applied twice, and someone has to correct it.
"""

from typing import Final, NamedTuple

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.model.objects import Turn

REMEMBERED_NS: Final = 7 * 24 * 3_600 * 1_000_000_000
"""How long a case is shown. Dead letters are listed for as long."""

KINDS_MAX: Final = 8
"""Limit on the pairs of caller and action that are shown. The one with the oldest case is dropped first."""


class Diverged(NamedTuple):
    """The latest case of one caller and action, and how many there were."""

    caller: ActorAddress
    actor: ActorAddress
    action: str
    cases: int
    at_ns: int


class DivergedCalls:
    """The cases whose write this node has applied since it started."""

    def __init__(self) -> None:
        self._latest: dict[tuple[ActorAddress, ActorAddress, str], Diverged] = {}

    def add(self, turn: Turn, now_ns: int) -> None:
        """Records the turn of a nested call."""
        extra = turn.extra
        if extra is None or extra.caller is None:
            return
        kind = declared_as(extra.caller), declared_as(turn.actor), turn.action
        earlier = self._latest.pop(kind, None)
        self._latest[kind] = Diverged(
            extra.caller, turn.actor, turn.action, 1 if earlier is None else earlier.cases + 1, now_ns
        )
        if len(self._latest) > KINDS_MAX:
            del self._latest[next(iter(self._latest))]

    def recent(self, now_ns: int) -> list[Diverged]:
        """Returns the cases of the past week."""
        return [each for each in self._latest.values() if now_ns - each.at_ns < REMEMBERED_NS]
