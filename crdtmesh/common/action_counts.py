"""The totals of one action, which the runtime counts and the metrics report."""

from collections import defaultdict
from typing import Final

BOUNDS_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 60, 600)
"""The upper bounds of the histogram's buckets. The last two are for jobs."""

BOUNDS_NS: Final = tuple(round(bound * 1e9) for bound in BOUNDS_S)


class ActionCounts:
    """The calls of one action that have ended.

    Attributes:
        labels: the system, the actor or template, and the action.
        outcomes: the number of calls by error code, which is empty for a success. The usual outcomes start at zero,
            because Prometheus cannot see the increase with which a series begins.
        durations: the number of calls in each bucket, and then the number above all bounds.
        total_ns: the sum of these durations.
    """

    __slots__ = ("durations", "labels", "outcomes", "total_ns")

    def __init__(self, labels: tuple[str, str, str]) -> None:
        self.labels = labels
        self.outcomes = defaultdict(int, {"": 0, "handler_error": 0})
        self.durations = [0] * (len(BOUNDS_S) + 1)
        self.total_ns = 0
