"""Gauges of the actor systems in other meshes."""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from prometheus_client.core import GaugeMetricFamily
lazy from prometheus_client.metrics_core import Metric


class RemoteRow(NamedTuple):
    """The connection and the backlog of one remote system; `crdtmesh.v1.RemoteStatus` describes the fields."""

    system: str
    connected: bool
    route: str = ""
    problem: str = ""
    backlog: int = 0
    oldest_s: float = 0.0


_GAUGES: Final = (
    ("connected", "crdtmesh_remote_connected", "1 while this node reaches a remote system, itself or through a peer."),
    ("backlog", "crdtmesh_remote_backlog_calls", "Durable calls for a remote system that are due and have not ended."),
    ("oldest_s", "crdtmesh_remote_backlog_seconds", "Longest wait of a due call for a remote system."),
)


def remote_families(rows: Sequence[RemoteRow]) -> Iterator[Metric]:
    """Yields the gauges, with one series for each system."""
    for field, name, documentation in _GAUGES:
        family = GaugeMetricFamily(name, documentation, labels=("system",))
        for row in rows:
            family.add_metric((row.system,), float(getattr(row, field)))
        yield family
