"""Metrics of each declared action."""

from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import Final

from prometheus_client.core import CounterMetricFamily, HistogramMetricFamily
from prometheus_client.utils import floatToGoString
lazy from prometheus_client.metrics_core import Metric

from crdtmesh.common.action_counts import BOUNDS_S, ActionCounts

_LABELS: Final = ("system", "actor", "action")
_BOUNDS: Final = (*map(floatToGoString, BOUNDS_S), "+Inf")


def action_families(actions: Iterable[ActionCounts]) -> Iterator[Metric]:
    """Yields the calls by outcome, and the durations of the actions that have been called."""
    calls = CounterMetricFamily(
        "crdtmesh_action_calls",
        "Calls and attempts that ran or failed at this node. The error type of a success is empty.",
        labels=(*_LABELS, "error_type"),
    )
    durations = HistogramMetricFamily(
        "crdtmesh_action_duration_seconds",
        "Time from a call's arrival at its actor to its reply: mailbox, handler and commit.",
        labels=_LABELS,
    )
    for action in actions:
        for error, count in action.outcomes.items():
            calls.add_metric((*action.labels, error), count)
        if any(action.durations):
            buckets = list(zip(_BOUNDS, accumulate(action.durations), strict=True))
            durations.add_metric(action.labels, buckets, action.total_ns / 1e9)
    yield calls
    yield durations
