"""The table of the comparison with Pekko Distributed Data, and the notes below it."""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from benchmarks.beside_pekko.rounds import Round
from benchmarks.beside_pekko.settings import EARLIER, OURS, PEKKO_DEFAULT, PEKKO_TUNED
from benchmarks.figures.numbers import number, rounded

_ROUNDS: Final = 3
_PEKKO: Final = {PEKKO_TUNED: "tuned", PEKKO_DEFAULT: "default"}


class Figure(NamedTuple):
    """A line of the table: one figure of a row's rounds."""

    title: str
    row: str
    field: str
    is_more_better: bool = False


MERGE: Final = Figure("Merging 10,000 counters, s", "merge_few", "time_s")
DURABLE_RATE: Final = Figure("Durable increments per second, 64 in flight", "durable_64", "per_s", is_more_better=True)
FIGURES: Final = (
    MERGE,
    Figure("Its CPU time, s", "merge_few", "cpu_s"),
    Figure("Its traffic, MB", "merge_few", "sent_mb"),
    Figure("Merging 100,000 counters, s", "merge_many", "time_s"),
    Figure("Its CPU time, s", "merge_many", "cpu_s"),
    Figure("Its traffic, MB", "merge_many", "sent_mb"),
    Figure("Until a write is visible on both other nodes, median, ms", "visible", "median_ms"),
    Figure("The same, p95, ms", "visible", "p95_ms"),
    DURABLE_RATE,
    Figure("A lone durable increment, ms", "durable_1", "median_ms"),
    Figure("Increments per second without durability, 64 in flight", "volatile_64", "per_s", is_more_better=True),
    Figure("A lone increment without durability, ms", "volatile_1", "median_ms"),
    Figure("One addition to a set of 10,000 elements, ms", "set_addition", "median_ms"),
    Figure("A join with 100,000 counters, s", "join", "time_s"),
    Figure("A restart with 100,000 counters, s", "restart", "time_s"),
    Figure("An idle node with 100,000 counters: resident memory, MB", "idle", "resident_mb"),
    Figure("Its CPU time, % of a core", "idle", "cpu_percent"),
    Figure("Its traffic, kB/s", "idle", "sent_kb_per_s"),
)


class Median(NamedTuple):
    """The median of a figure for one setting, its number of rounds, and their lowest and highest figure."""

    value: float
    setting: str
    rounds: int
    range: tuple[float, float]


def median(rounds: Sequence[Round], figure: Figure, setting: str) -> Median | None:
    """Returns None if the setting has no finished round of the figure, or if one of crdtmesh reached the time limit.

    Leaving out an unfinished round improves the median, so only Pekko gets that benefit.
    """
    found = _rounds_of(rounds, figure.row, setting)
    values = [each.figures[figure.field] for each in found if each.figures is not None]
    if not values or (len(values) < len(found) and setting not in _PEKKO):
        return None
    return Median(statistics.median(values), setting, len(values), (min(values), max(values)))


def best_of_pekko(rounds: Sequence[Round], figure: Figure) -> Median | None:
    """Returns the better median of Pekko's settings, or None if neither has one."""
    medians = [found for setting in _PEKKO if (found := median(rounds, figure, setting)) is not None]
    return (max if figure.is_more_better else min)(medians, default=None)


def advantage(figure: Figure, ours: Median, theirs: Median) -> float:
    """Returns the ratio of the two medians as they are printed. Above 1 means that crdtmesh is ahead."""
    ratio = rounded(ours.value) / rounded(theirs.value)
    return ratio if figure.is_more_better else 1 / ratio


def heads(rounds: Sequence[Round]) -> list[str]:
    """Returns the titles of the columns. An earlier release has a column only if it was measured."""
    earlier = [f"crdtmesh {_codes(rounds, EARLIER)}"] if _codes(rounds, EARLIER) else []
    return ["Measurement", *earlier, "crdtmesh", "Pekko", "Ratio"]


def lines(rounds: Sequence[Round]) -> Iterator[list[str]]:
    """Yields the cells of each line."""
    for figure in FIGURES:
        ours, theirs = median(rounds, figure, OURS), best_of_pekko(rounds, figure)
        earlier = [_cell(rounds, figure, median(rounds, figure, EARLIER), EARLIER)] if _codes(rounds, EARLIER) else []
        ratio = f"×{number(float(f'{advantage(figure, ours, theirs):.2g}'))}" if ours and theirs else ""
        yield [figure.title, *earlier, _cell(rounds, figure, ours, OURS), _cell(rounds, figure, theirs, *_PEKKO), ratio]


def notes(rounds: Sequence[Round]) -> str:
    """Says what was measured where, and for which rows a setting of Pekko has no result."""
    if not rounds:
        return "No round has been measured yet."
    machines = " and on ".join(sorted({each.series.machine for each in rounds}))
    names = {"crdtmesh at commit": _codes(rounds, OURS), "Pekko": _codes(rounds, *_PEKKO)}
    text = f"Measured with {' and '.join(f'{name} {code}' for name, code in names.items() if code)} on {machines}."
    rows = {figure.row: f'"{figure.title.removesuffix(", s")}"' for figure in reversed(FIGURES)}  # by their first line
    for setting, adjective in _PEKKO.items():
        if too_slow := [title for row, title in rows.items() if _reached_limit(rounds, row, setting)]:
            text += f" With Pekko's {adjective} settings, a round of {', '.join(too_slow)} did not finish."
        if absent := [title for row, title in rows.items() if not _rounds_of(rounds, row, setting)]:
            text += f" Pekko's {adjective} settings were not measured for {', '.join(absent)}."
    return text


def _cell(rounds: Sequence[Round], figure: Figure, found: Median | None, *settings: str) -> str:
    if found is None:
        is_too_slow = any(_reached_limit(rounds, figure.row, setting) for setting in settings)
        return "unfinished" if is_too_slow else "not measured"
    remarks = [_PEKKO[found.setting]] if found.setting in _PEKKO else []
    if found.rounds < _ROUNDS:
        remarks.append("one round" if found.rounds == 1 else f"{found.rounds} rounds")
    return f"{number(found.value)} ({', '.join(remarks)})" if remarks else number(found.value)


def _rounds_of(rounds: Sequence[Round], row: str, setting: str) -> list[Round]:
    return [each for each in rounds if (each.series.row, each.series.setting) == (row, setting)]


def _reached_limit(rounds: Sequence[Round], row: str, setting: str) -> bool:
    return any(each.figures is None for each in _rounds_of(rounds, row, setting))


def _codes(rounds: Sequence[Round], *settings: str) -> str:
    return " or ".join(sorted({each.series.code for each in rounds if each.series.setting in settings}))
