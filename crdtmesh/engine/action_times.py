"""Times by action: how often each action ran at the hosts of this node, and how long it took there.

Measured while a client asks for them: noting each turn costs a call a few percent. The numbers only grow, so two looks
give a rate, and so several readers don't disturb each other.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple, TypeAlias

from crdtmesh.runtime.messages import TurnColumns

# After the last look measuring goes on for so long.
MEASURE_FOR_S: Final = 15.0

# An instance counts as its template, so these are the actions of the user's code; beyond, further ones are left out.
ACTIONS_MAX: Final = 1_024

# Turns whose answer is awaited; each takes some 200 bytes. A turn beyond is not measured.
OPEN_MAX: Final = 16_384

Answers: TypeAlias = Iterable[tuple[Any, ...]]
"""Answers or failures of a host, each with the number of its turn in front."""

ActionKey: TypeAlias = tuple[str, str, str]
"""System, actor or template, and action."""


class ActionTotals(NamedTuple):
    """The turns of one action while it was measured: how many ended, how many of them failed, and all their seconds."""

    calls: int = 0
    failed: int = 0
    seconds: float = 0.0


class ActionTimes:
    """The times of one node."""

    def __init__(self, clock_s: Callable[[], float] = time.monotonic) -> None:
        self._clock_s = clock_s
        self._until_s = float("-inf")
        self._open: dict[int, tuple[ActionKey, float]] = {}
        self._spent: dict[ActionKey, ActionTotals] = {}

    def look(self) -> dict[ActionKey, ActionTotals]:
        """The times so far; the measurement goes on."""
        self._until_s = self._clock_s() + MEASURE_FOR_S
        return dict(self._spent)

    def handed_out(self, columns: TurnColumns) -> None:
        """Turns go to a host."""
        now_s = self._clock_s()
        if now_s > self._until_s:
            self._open.clear()
            return
        for turn, actor, action in zip(columns.turns, columns.actors, columns.actions, strict=True):
            if len(self._open) < OPEN_MAX:
                self._open[turn] = (actor.system, actor.parent or actor.name, action), now_s

    def noted(
        self, answers: Iterable[tuple[Any, ...]], failures: Iterable[tuple[Any, ...]]
    ) -> Iterable[tuple[Any, ...]]:
        """The answers as they came, taken down as they are read."""
        if not self._open:
            return answers
        for failure in failures:
            self._end(failure[0], has_failed=True)
        return self._noted(answers)

    def _noted(self, answers: Answers) -> Iterator[tuple[Any, ...]]:
        for answer in answers:
            self._end(answer[0], has_failed=False)
            yield answer

    def _end(self, turn: int, *, has_failed: bool) -> None:
        if turn not in self._open:
            return
        key, began_s = self._open.pop(turn)
        before = self._spent.get(key)
        if before is None and len(self._spent) >= ACTIONS_MAX:
            return
        calls, failed, seconds = before or ActionTotals()
        self._spent[key] = ActionTotals(calls + 1, failed + has_failed, seconds + self._clock_s() - began_s)
