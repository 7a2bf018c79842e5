"""Checks every source of a projection once, in slices, after this node has become the projection's owner.

The sources that the lag meter knows to be behind come first. That is only a hint, because after a start the meter has
to count all sources too. A source that changes meanwhile is checked at once, and does not wait for the scan.
"""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.projections.lanes import Task
from crdtmesh.runtime.durable.projections.meter import LagMeter
from crdtmesh.runtime.durable.projections.tracks import ProjectionSource
from crdtmesh.runtime.kernel.kernel import Kernel

SCAN_SLICE: Final = 128
"""The most sources that one tick checks, for all handlers together. Each takes up to 0.4 ms."""

# A call needs several loop iterations, and without a pause each of them would wait for a slice. The pause lasts as long
# as the slice did, up to this limit. A fixed pause would never end in the test kit, whose clock stands still.
_PAUSE_NS_MAX: Final = 10_000_000


class SourceScans:
    """The unfinished scans of all handlers, which take turns.

    Args of the constructor:
        owns: returns whether this node still delivers events to a handler.
        check: delivers a source's new events to a handler.
    """

    def __init__(
        self, kernel: Kernel, meter: LagMeter, owns: Callable[[ProjectionSource], bool], check: Callable[[Task], None]
    ) -> None:
        self._kernel = kernel
        self._meter = meter
        self._owns = owns
        self._check = check
        self._scans: dict[ProjectionSource, Iterator[EntryKey]] = {}
        self._due_ns = 0
        # When the latest slice began, until the next tick has measured it.
        self._sliced_ns: int | None = None

    def begin(self, following: ProjectionSource) -> None:
        """Starts a handler's scan, in place of an unfinished one."""
        self._scans[following] = self._sources(following)

    def next_ns(self) -> int | None:
        """Returns when to call `tick` next, or None if all scans have ended."""
        return max(self._due_ns, self._kernel.now_ns) if self._scans else None

    def tick(self, *, now_ns: int) -> None:
        """Checks the next slice, if it is due."""
        if self._sliced_ns is not None:
            self._due_ns = now_ns + min(now_ns - self._sliced_ns, _PAUSE_NS_MAX)
            self._sliced_ns = None
        if now_ns < self._due_ns:
            return
        left = SCAN_SLICE
        while self._scans and left:
            following = next(iter(self._scans))
            scan = self._scans.pop(following)
            sources = list(islice(scan, left)) if self._owns(following) else []
            left -= len(sources)
            if not left:
                self._scans[following] = scan
                self._sliced_ns = now_ns
            for source in sources:
                self._check(Task(following, source))

    def _sources(self, following: ProjectionSource) -> Iterator[EntryKey]:
        """Yields all sources. The meter is asked at the start, and again once it has counted them, as it is faster."""
        is_counted = self._meter.has_counted(following)
        behind = self._meter.behind(following)
        yield from behind
        for source in following.sources(self._kernel.replica):
            if not is_counted and self._meter.has_counted(following):
                is_counted = True
                behind = self._meter.behind(following)
                yield from behind
            if source not in behind:
                yield source
