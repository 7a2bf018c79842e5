"""Events of several keys: maps each of their dots to the whole event.

Repair has to send such an event whole, so it must find the whole run from one dot. Events of one key need no such map:
all their dots lie in one entry.
"""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot
from crdtmesh.replication.state.dot_index import DotIndex

Run = tuple[Dot, Dot]
"""First and last dot of an event."""


class Spans:
    """Runs of dots, numbered as they came."""

    __slots__ = ("_index", "_runs")

    def __init__(self) -> None:
        self._index = DotIndex()
        self._runs: list[Run] = []

    def __len__(self) -> int:
        return len(self._runs)

    def add(self, first: Dot, last: Dot) -> None:
        """Remembers that these dots are one event of several keys."""
        self._index.add(first >> DOT_BITS, first & N_MAX, last & N_MAX, len(self._runs))
        self._runs.append((first, last))

    def between(self, start: int, stop: int) -> list[Run]:
        """The events from one to before another, by the order in which they came."""
        return self._runs[start:stop]

    def within(self, first: Dot, last: Dot) -> list[Run]:
        """The events that have a dot in `first..last`, each as its whole run."""
        runs = self._index.runs(first >> DOT_BITS, first & N_MAX, last & N_MAX)
        return [self._runs[number] for _, _, number in runs]

    def above(self, low: CausalContext) -> "Spans":
        """The events whose last dot is not in a context, numbered anew."""
        left = Spans()
        for first, last in self._runs:
            if last not in low:
                left.add(first, last)
        return left
