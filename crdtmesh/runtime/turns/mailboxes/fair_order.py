"""Fair queueing for the calls that wait for one host: hierarchical round robin.

The callers take turns. Among one caller's calls, the declared actors take turns, and so do the instances of a template.
The calls of one caller to one actor keep their order.
"""

from collections.abc import Hashable
from typing import Final, TypeAlias

from crdtmesh.runtime.address import declared_as
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.model.phases import TurnPhase

_Path: TypeAlias = tuple[Hashable, ...]
"""A call's caller, declared actor and actor. Each prefix names a group of calls."""

_LEVELS: Final = 3


class FairOrder:
    """Orders waiting calls, and remembers between two orderings whose calls were served."""

    def __init__(self) -> None:
        self._paths: dict[Turn, _Path] = {}
        self._served_ns: dict[_Path, int] = {}

    def sorted(self, turns: list[Turn], now_ns: int) -> list[Turn]:
        """Returns the turns in the order in which they should start. Complexity: O(n log n)."""
        served_ns = self._served_ns
        for turn, path in self._paths.items():
            if turn.phase is not TurnPhase.QUEUED:
                for level in range(_LEVELS):
                    served_ns[path[: level + 1]] = now_ns
        self._paths = {turn: (turn.caller, declared_as(turn.actor), turn.actor) for turn in turns}
        self._served_ns = {}  # `_interleaved` keeps the groups that still wait
        return self._interleaved(turns, 0, served_ns)

    def forget(self, turn: Turn) -> None:
        """Forgets a refused call, so that it does not count as served."""
        self._paths.pop(turn, None)

    def _interleaved(self, turns: list[Turn], level: int, served_ns: dict[_Path, int]) -> list[Turn]:
        if level == _LEVELS:
            return turns
        groups: dict[_Path, list[Turn]] = {}
        for turn in turns:
            groups.setdefault(self._paths[turn][: level + 1], []).append(turn)
        ranked: list[tuple[int, int, int, Turn]] = []
        for path, group in groups.items():
            # In each round, the group that has waited longest since it was last served comes first.
            since_ns = max(served_ns.get(path, 0), min([turn.queued_ns for turn in group]))
            self._served_ns[path] = since_ns
            for round_number, turn in enumerate(self._interleaved(group, level + 1, served_ns)):
                ranked.append((round_number, since_ns, turn.number, turn))
        return [turn for _, _, _, turn in sorted(ranked)]
