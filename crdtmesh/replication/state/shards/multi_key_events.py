"""Multi-key events: maps each of their dots to the event's whole dot range.

A repair must send such an event atomically, so it must find the whole range from any one dot. Single-key events need no
such map, because all their dots belong to one entry.
"""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot
from crdtmesh.replication.state.shards.dot_index import DotIndex

Run = tuple[Dot, Dot]
"""First and last dot of an event."""


class Spans:
    """The dot ranges of the events that changed several keys, numbered in order of arrival."""

    __slots__ = ("_index", "_runs")

    def __init__(self) -> None:
        self._index = DotIndex()
        self._runs: list[Run] = []

    def __len__(self) -> int:
        return len(self._runs)

    def add(self, first: Dot, last: Dot) -> None:
        """Records that the dots `first..last` are one multi-key event."""
        self._index.add(first >> DOT_BITS, first & N_MAX, last & N_MAX, len(self._runs))
        self._runs.append((first, last))

    def between(self, start: int, stop: int) -> list[Run]:
        """Returns the events with numbers from `start` up to but excluding `stop`."""
        return self._runs[start:stop]

    def within(self, first: Dot, last: Dot) -> list[Run]:
        """Returns the whole dot range of each event that has a dot in `first..last`."""
        runs = self._index.runs(first >> DOT_BITS, first & N_MAX, last & N_MAX)
        return [self._runs[number] for _, _, number in runs]

    def above(self, low: CausalContext) -> Spans:
        """Returns the events whose last dot is not in `low`, renumbered."""
        index = self._index
        if not any(next(index.runs(each, 1, low.greatest(each)), None) for each in index.replicas()):
            return self
        left = Spans()
        for first, last in self._runs:
            if last not in low:
                left.add(first, last)
        return left
