"""Data types that describe link faults, for all links or per link. They are sent to the switch as JSON."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

Pair = tuple[int, int]
"""Numbers of the sending and of the receiving host; each direction is a link of its own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Shape:
    """The faults of one link.

    Attributes:
        loss: the fraction of frames that are dropped.
        duplication: the fraction that arrives twice.
        reordering: the fraction that is held for up to `hold_s` seconds, so that later frames overtake it.
        delay_s: the delay of every frame.
        jitter_s: the maximum of an additional, uniformly drawn delay.
        tail: the fraction that is delayed by a further `tail_s` seconds.
        corruption: the fraction with one flipped bit.
        rate_bytes_s: the bandwidth, or 0 for no limit.
        is_cut: whether the link is partitioned.
    """

    loss: float = 0.0
    duplication: float = 0.0
    reordering: float = 0.0
    hold_s: float = 0.0
    delay_s: float = 0.0
    jitter_s: float = 0.0
    tail: float = 0.0
    tail_s: float = 0.0
    corruption: float = 0.0
    rate_bytes_s: int = 0
    is_cut: bool = False

    def __post_init__(self) -> None:
        for name in ("loss", "duplication", "reordering", "tail", "corruption"):
            if not 0 <= getattr(self, name) <= 1:
                raise ValueError(f"{name}: expected a share from 0 to 1, got {getattr(self, name)}")
        for name in ("hold_s", "delay_s", "jitter_s", "tail_s", "rate_bytes_s"):
            if getattr(self, name) < 0:
                raise ValueError(f"{name}: expected 0 or more, got {getattr(self, name)}")


CLEAR = Shape()
CUT = Shape(is_cut=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Weather:
    """The faults of all links at one time.

    Attributes:
        everywhere: the default shape of a link.
        links: overrides for single links.
    """

    everywhere: Shape = CLEAR
    links: Mapping[Pair, Shape] = field(default_factory=dict)

    def of(self, source: int, target: int) -> Shape:
        """The shape of a link."""
        return self.links.get((source, target), self.everywhere)

    def cutting(self, pairs: frozenset[Pair]) -> Weather:
        """Returns a copy in which these links are partitioned."""
        return Weather(everywhere=self.everywhere, links={**self.links, **dict.fromkeys(sorted(pairs), CUT)})

    def to_json(self) -> dict[str, Any]:
        """Encodes the value for the pipe to the switch."""
        return {
            "everywhere": dataclasses.asdict(self.everywhere),
            "links": [[*pair, dataclasses.asdict(shape)] for pair, shape in sorted(self.links.items())],
        }

    @classmethod
    def from_json(cls, data: Mapping[str, Any]) -> Weather:
        """Decodes the result of `to_json`."""
        links = {(source, target): Shape(**shape) for source, target, shape in data["links"]}
        return cls(everywhere=Shape(**data["everywhere"]), links=links)


def between(left: frozenset[int], right: frozenset[int]) -> frozenset[Pair]:
    """All links between two groups of hosts, in both directions."""
    return frozenset({(a, b) for a in left for b in right} | {(b, a) for a in left for b in right})


def from_to(sources: frozenset[int], targets: frozenset[int]) -> frozenset[Pair]:
    """All links from some hosts to others, in that direction only."""
    return frozenset((a, b) for a in sources for b in targets)
