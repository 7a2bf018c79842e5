"""Where in time a block's records lie, so that the strays of one wrong clock do not make all blocks overlap."""

import heapq
from collections.abc import Collection
from typing import Final, NamedTuple

from crdtmesh.replication.streams.layout import HOUR_MS
from crdtmesh.replication.streams.segments import SegmentRecord

# These limits keep a block's ranges far smaller than the block.
_GAPS_MAX: Final = 4
_KEYS_MAX: Final = 4


class TimeRange(NamedTuple):
    """The times of some records, and their keys; no keys if there are many, or if they are not known."""

    earliest_ms: int
    latest_ms: int
    keys: tuple[str, ...]


def ranges_of(rows: Collection[SegmentRecord]) -> list[TimeRange]:
    """Splits records at their widest gaps. A block is open for an hour at most, so no shorter gap shows a stray."""
    ordered = sorted([(row[0], row[1]) for row in rows])
    gaps = [(ordered[end][0] - ordered[end - 1][0], end) for end in range(1, len(ordered))]
    ends = sorted([end for width_ms, end in heapq.nlargest(_GAPS_MAX, gaps) if width_ms > HOUR_MS])
    ranges: list[TimeRange] = []
    start = 0
    for end in [*ends, len(ordered)] if ordered else []:
        keys = {key for _, key in ordered[start:end]}
        named = tuple(sorted(keys)) if ends and len(keys) <= _KEYS_MAX else ()
        ranges.append(TimeRange(ordered[start][0], ordered[end - 1][0], named))
        start = end
    return ranges
