"""Checks the order in which an actor's calls start: guides/durable-calls.md, "Order"."""

import itertools
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from tests.applications import causes
from tests.applications.facts import Facts
from tests.applications.history import Run, Unit


class _Series(NamedTuple):
    """Calls that keep their order. `turn` is empty if they also keep it across the sender's turns."""

    by: str
    sender: str
    node: str
    turn: str
    target: str


class _Start(NamedTuple):
    """A call, with the positions of its turn among those that returned and of its step, and its first run."""

    turn: int
    step: int
    run: Run


def overtakings(units: list[Facts]) -> Iterator[tuple[Unit, str]]:
    """Yields each call that started before one that was requested earlier."""
    all_series = defaultdict(list)
    for facts in filter(_is_ordered, units):
        sender, runs = facts.parent, facts.history.runs
        (turn,) = sender.returned
        spans_turns = facts.call.by == "durable" and sender.actor.kind != "concurrent"
        series = _Series(
            facts.call.by, sender.actor.name, turn.node, "" if spans_turns else turn.name, facts.actor.name
        )
        all_series[series].append(_Start(turn.return_number, sender.call.steps.index(facts.call), facts.runs[0]))
    for starts in all_series.values():
        for earlier, later in itertools.pairwise(start.run for start in sorted(starts)):
            if runs.index(later) < runs.index(earlier):
                yield later.unit, f"started before {earlier.unit}, which was requested first"


def _is_ordered(facts: Facts) -> bool:
    """Whether one known turn has requested the call, and no fault, retry or move can have delayed its first run."""
    if facts.call.by not in ("durable", "one-way") or facts.parent is None or facts.actor.kind == "concurrent":
        return False
    if len(facts.parent.returned) != 1 or not facts.runs:
        return False
    history = facts.history
    period = facts.parent.returned[0].started_s, facts.runs[0].started_s
    if causes.disruptions(history, *period) or any(each.overlaps(*period) for each in history.absences):
        return False
    # The end of an instance fails the calls in its mailbox, so their first run may be a retry.
    return not (facts.deletions or facts.may_have_expired_in(*period))
