"""Measures how often each actor action ran on this node's hosts, and how long it took.

Measuring costs a few percent of each call, so it runs only while a client is polling the totals. The totals only grow,
so two readings give a rate, and several readers do not disturb each other.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple, TypeAlias

from crdtmesh.runtime.messages import TurnColumns

# How long the timing of actions continues after a client last read the totals.
MEASURE_FOR_S: Final = 15.0

# Limit on the distinct actions that are measured; further actions are ignored. All actors of one template share their
# totals, so the number depends on the user's code and not on the number of actors.
ACTIONS_MAX: Final = 1_024

# Turns in flight that are tracked, at about 200 bytes each. Further turns are not measured.
OPEN_MAX: Final = 16_384

Answers: TypeAlias = Iterable[tuple[Any, ...]]
"""A host's results or failures. The first item of each tuple is the turn number."""

ActionKey: TypeAlias = tuple[str, str, str]
"""System, actor or template, and action."""


class ActionTotals(NamedTuple):
    """Totals of one action's measured turns: how many ended, how many of them failed, and their combined duration."""

    calls: int = 0
    failed: int = 0
    seconds: float = 0.0


class ActionTimes:
    """Collects the call count, failure count and total duration of each actor action on one node."""

    def __init__(self, clock_s: Callable[[], float] = time.monotonic) -> None:
        self._clock_s = clock_s
        self._until_s = float("-inf")
        self._open: dict[int, tuple[ActionKey, float]] = {}
        self._spent: dict[ActionKey, ActionTotals] = {}

    def totals(self) -> dict[ActionKey, ActionTotals]:
        """Returns each action's calls, failures and time so far, and keeps measuring for another `MEASURE_FOR_S`."""
        self._until_s = self._clock_s() + MEASURE_FOR_S
        return dict(self._spent)

    def record_starts(self, columns: TurnColumns) -> None:
        """Records the start time of turns that are being sent to a host, if measuring is on."""
        now_s = self._clock_s()
        if now_s > self._until_s:
            self._open.clear()
            return
        for turn, actor, action in zip(columns.turns, columns.actors, columns.actions, strict=True):
            if len(self._open) < OPEN_MAX:
                self._open[turn] = (actor.system, actor.parent or actor.name, action), now_s

    def record_results(
        self, answers: Iterable[tuple[Any, ...]], failures: Iterable[tuple[Any, ...]]
    ) -> Iterable[tuple[Any, ...]]:
        """Records how long finished turns took, and returns an iterable with the same items as `answers`.

        Failures are recorded at once. Each result is recorded when the caller iterates over it.
        """
        if not self._open:
            return answers
        for failure in failures:
            self._end(failure[0], has_failed=True)
        return self._record_each(answers)

    def _record_each(self, answers: Answers) -> Iterator[tuple[Any, ...]]:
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
