"""Generates the reference of a node's metrics from the help texts of `/metrics`."""

from __future__ import annotations

from typing import Final

from prometheus_client.parser import text_string_to_metric_families

from crdtmesh.common.action_counts import ActionCounts
from crdtmesh.observability.metrics import LABELLED, TOTALS, Counts, Gauges, Metrics
from crdtmesh.observability.remotes import RemoteRow
from reference.markdown import code, table

_HEAD: Final = """
`/metrics` serves these metrics, as OpenMetrics or text. No label holds a key, an address or the name of an
instance. The gauges of [durable work](../operations/monitoring.md#durable-work) name at most 100 actors each.
`crdtmesh_action_*` covers the first 1,024 actions that the hosts of a node declare.
`crdtmesh status --format json` has the totals as `counters`, under names with dots, such as `engine.turns`; those that
are zero may be missing.
"""

_GAUGES: Final = Gauges(
    members={"alive": 1},
    links=0,
    hosts=0,
    actors=0,
    entries=0,
    watches=0,
    is_ready=True,
    stall_worst_s=0.0,
    certificate_ends_s=0.0,
    room_bytes=0,
    remotes=[RemoteRow("", connected=True)],
)


def metrics() -> str:
    """Returns the page of all metrics with their labels, and the corresponding names in `status`."""
    gauges = ("queue.delay_ms", "replication.expiry.waiting")
    totals = dict.fromkeys((*TOTALS, *(f"{name}x" for name in LABELLED), *gauges), 0)
    action = ActionCounts(("", "", ""))
    action.durations[0] = 1
    node = Metrics(node="", version="", gauges=lambda: _GAUGES, counts=lambda: Counts(0, totals, [action]))
    node.observe_request("GET", "", 200, 0.0)
    node.observe_callback("ok", 0.0)
    rows = []
    for family in text_string_to_metric_families(node.exposition()[1].decode()):
        if not family.name.startswith(("process_", "target")):
            labels = {label for sample in family.samples for label in sample.labels} - {"le"}
            name = family.name + ("_total" if family.type == "counter" else "")
            rows.append((f"`{name}`", ", ".join(f"`{label}`" for label in sorted(labels)), family.documentation))
    shown = f"In `status`, a label is the last part of the name: {code(f'{name}*' for name in LABELLED)}."
    return "\n".join((_HEAD, table(("metric", "labels", "meaning"), rows), shown))
