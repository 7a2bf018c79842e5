"""The stored results, with a line of JSON for each round."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

PATH: Final = Path("benchmarks/figures/beside_pekko.jsonl")

LIMIT_S: Final = 300.0
"""A round ends after this time, which includes its preparation."""


@dataclass(frozen=True, slots=True)
class Series:
    """The rounds of one row that are comparable.

    Attributes:
        code: see `Setting.code`.
        machine: describes the hardware and the interpreter.
    """

    setting: str
    row: str
    code: str
    machine: str


@dataclass(frozen=True, slots=True)
class Round:
    """One measurement. `figures` is None if the round reached `LIMIT_S`."""

    series: Series
    number: int
    figures: dict[str, float] | None


def load(path: Path) -> list[Round]:
    """Returns the stored rounds, or an empty list if there is no file."""
    lines = path.read_text().splitlines() if path.exists() else []
    return [Round(Series(**each["series"]), each["number"], each["figures"]) for each in map(json.loads, lines)]


def store(path: Path, new: Round) -> None:
    """Adds a round atomically. A first round replaces all earlier rounds of its setting and row."""
    name = new.series.setting, new.series.row
    kept = [each for each in load(path) if new.number > 1 or (each.series.setting, each.series.row) != name]
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_suffix(".draft")
    draft.write_text("".join(f"{json.dumps(asdict(each))}\n" for each in (*kept, new)))
    draft.replace(path)


def missing(stored: Sequence[Round], series: Series, count: int) -> range:
    """Returns the numbers of the rounds that a series lacks. It lacks none after a round that reached the limit."""
    done = [each for each in stored if each.series == series]
    if any(each.figures is None for each in done):
        return range(0)
    return range(len(done) + 1, count + 1)
