"""Metrics in the Prometheus text format. Names follow OpenTelemetry's conventions, in Prometheus spelling.

This module defines names, labels and buckets. Label values come from closed sets, and never contain a key, an address
or text from a request. Only `actions` and `work` name actors, and only a bounded number of them.

The node's counters are read at each scrape. Only durations are recorded as they happen.
"""

import sys
import time
from bisect import bisect_left
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from copy import copy
from itertools import accumulate
from typing import Final, NamedTuple

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, InfoMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString
lazy from prometheus_client.metrics_core import Metric

from crdtmesh.common.action_counts import ActionCounts
from crdtmesh.common.operating_system import resident_bytes
from crdtmesh.observability.actions import action_families
from crdtmesh.observability.remotes import RemoteRow, remote_families
from crdtmesh.observability.work import Work, work_families

# OpenTelemetry's recommended buckets for request durations in seconds, plus two smaller buckets for local calls.
_SECONDS: Final = (0.0005, 0.002, 0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10)
_METHODS: Final = frozenset({"GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "PATCH", "CONNECT", "TRACE"})


class VoterGauges(NamedTuple):
    """Gauges about the voters.

    Attributes:
        all: the number of voters.
        missing: the number of unreachable voters.
        spare: how many more voters may fail without losing the majority; negative if it is already lost.
        label: the configuration id of the voter list.
    """

    all: int = 0
    missing: int = 0
    spare: int = 0
    label: int = 0


class Gauges(NamedTuple):
    """Current values of a node.

    Attributes:
        members: number of gossip members, by state.
        links: number of nodes to which a link is up.
        hosts: number of connected actor hosts.
        actors: number of actors in memory.
        entries: number of entries on this node.
        watches: number of readers that watch state on this node.
        is_ready: whether the node is ready for calls.
        stall_worst_s: the longest stall of the event loop, in seconds.
        certificate_ends_s: when this node's certificate expires, in seconds since 1970; None without a certificate.
        lags: for each peer, the number of replication events that it lacks and the age of the oldest in seconds.
        voters: gauges about the voters.
        room_bytes: free space on the store's disk; None if that is unknown.
        nodes: number of this mesh's nodes, by state. Unlike `members`, it excludes Serf agents.
        work: the durable work of the whole mesh.
        is_application_down: the actors of `--actors` or `--host-command` were refused, or are not running.
        apart_peers: number of present nodes of another cluster with this name, whose links are refused.
        vanished_hosts: number of hosts that vanished without leaving, and that `status` still warns about.
        remotes: the systems of other meshes.
        stranded_rights: the rights that former members hold in all bounded counters.
        silent_hosts: number of this node's hosts that have sent nothing long after a call to them has timed out.
        hung_handlers: number of abandoned handlers of concurrent actors that still run at this node's hosts.
        standings: for each standing, whether this node's copy has it.
        missing_events: the replication events that this node has missed, and is fetching.
    """

    members: Mapping[str, int]
    links: int
    hosts: int
    actors: int
    entries: int
    watches: int
    is_ready: bool
    stall_worst_s: float
    certificate_ends_s: float | None = None
    lags: Sequence[tuple[int, float]] = ()
    voters: VoterGauges = VoterGauges()
    room_bytes: int | None = None
    nodes: Mapping[str, int] = frozendict()
    work: Work = Work()
    is_application_down: bool = False
    remotes: Sequence[RemoteRow] = ()
    stranded_rights: int = 0
    hung_handlers: int = 0
    silent_hosts: int = 0
    vanished_hosts: int = 0
    apart_peers: int = 0
    standings: Mapping[str, bool] = frozendict()
    missing_events: int = 0


class Counts(NamedTuple):
    """Totals since the start of a node.

    Attributes:
        calls_ok: the number of successful calls.
        totals: all other counters, under the dotted names that `status` shows.
        actions: the calls of each declared action.
    """

    calls_ok: int
    totals: Mapping[str, int]
    actions: Sequence[ActionCounts] = ()


class _Family(NamedTuple):
    name: str
    help: str
    label: str = ""


# Prefixes of dotted counter names. The rest of such a name comes from a closed set and becomes a label value.
LABELLED: Final[Mapping[str, _Family]] = {
    "call.failed.": _Family("crdtmesh_actor_invocations", "Calls that ended.", "error_type"),
    "replication.rejected.": _Family(
        "crdtmesh_replication_rejected", "Peer messages that could not be parsed.", "reason"
    ),
    "replication.alarm.": _Family("crdtmesh_replication_alarms", "Alarms that need an operator.", "kind"),
    "client.rejected.": _Family("crdtmesh_client_rejected", "Requests that could not be used.", "reason"),
    "access.refused.": _Family("crdtmesh_access_refused", "Client requests that were denied.", "reason"),
    "operation_ids.evicted.": _Family(
        "crdtmesh_operation_ids_evicted", "Operation ids that newer ids displaced before their ten minutes.", "source"
    ),
    "gossip.rejected.": _Family("crdtmesh_gossip_packets_rejected", "Packets that were dropped.", "reason"),
    "gossip.probe.": _Family("crdtmesh_gossip_probes", "Probes of members.", "outcome"),
    "gossip.member.": _Family("crdtmesh_gossip_member_changes", "Changes of the membership table.", "change"),
    "link.closed.": _Family("crdtmesh_link_closed", "Links that ended.", "reason"),
}
_LABELS: Final[Mapping[str, tuple[_Family, str]]] = {
    "gossip.packets_received": (_Family("crdtmesh_gossip_packets", "Packets.", "direction"), "received"),
    "gossip.packets_sent": (_Family("crdtmesh_gossip_packets", "Packets.", "direction"), "sent"),
}
# Help texts of all other totals, by their dotted names.
TOTALS: Final[Mapping[str, str]] = {
    "actor.definition_conflicts": "Hosts that declared an actor differently from a connected host.",
    "actor.put_out_early": "Actors that were evicted because memory was short.",
    "actor.state_conflicts": "Opaque states that several nodes had written at once.",
    "engine.commits": "Commit groups written to disk.",
    "engine.turns": "Iterations of the engine's loop.",
    "gossip.events_dropped": "Events of membership that a slow reader missed.",
    "gossip.name_conflicts": "Announcements of a second node with a name that is taken.",
    "gossip.refutations": "Suspicions and deaths of this node that it refuted.",
    "link.bytes_in": "Bytes received on links.",
    "link.bytes_out": "Bytes sent on links.",
    "link.callback_errors": "Internal errors while handling data from a link.",
    "link.connections_accepted": "Connections accepted on the link port.",
    "link.connections_dropped": "Connections dropped because of a connection limit.",
    "link.dials": "Outgoing connection attempts.",
    "link.dials_failed": "Connection attempts that failed.",
    "link.frames_in": "Frames received on links.",
    "link.frames_out": "Frames sent on links.",
    "link.messages_in": "Messages received on links.",
    "link.messages_out": "Messages sent on links.",
    "link.queue_refusals": "Messages that a full queue of a link refused.",
    "loop.stalls": "Times that the event loop stalled for half a second or more.",
    "memory.short": "Times that idle actors were evicted because memory was short.",
    "queue.refused": "Calls and updates that were refused because they could not have met their deadline.",
    "replication.audit.compared": "Shards compared with a peer that applied the same events.",
    "replication.audit.mismatches": "Compared shards that differed; should be 0.",
    "replication.audit.restored": "Entries whose missing data was restored from a peer; should be 0.",
    "replication.expiry.removed": "Expired entries that this node removed.",
    "replication.handover.entries": "Entries received by shard transfer.",
    "replication.handover.sent": "Shard transfers sent.",
    "replication.handover.taken": "Shard transfers received.",
    "replication.index.forced": "Times that a limit trimmed the index before all nodes had applied it.",
}

# Not a total: shown as a gauge.
_SKIPPED: Final = frozenset({"loop.stall_worst_ms"})
# Values that can decrease are exported as gauges, because `rate` would treat each decrease as a counter reset.
_GOING_DOWN: Final[Mapping[str, _Family]] = {
    "queue.delay_ms": _Family(
        "crdtmesh_queue_delay_seconds", "The longest wait of a call or update in the last second; 0 below 25 ms."
    ),
    "replication.expiry.waiting": _Family(
        "crdtmesh_replication_expiry_waiting", "Expired entries whose removal waits for others."
    ),
}


class _ProcessBasics(Collector):
    """CPU time and memory under their usual names, for systems on which `ProcessCollector` finds no /proc."""

    def collect(self) -> Iterator[Metric]:
        yield CounterMetricFamily("process_cpu_seconds", "User and system CPU time in seconds.", time.process_time())
        yield GaugeMetricFamily("process_resident_memory_bytes", "Resident memory size in bytes.", resident_bytes())


class Metrics:
    """The metrics of one node."""

    def __init__(self, *, node: str, version: str, gauges: Callable[[], Gauges], counts: Callable[[], Counts]) -> None:
        self._registry = CollectorRegistry(auto_describe=False)
        self._registry.register(ProcessCollector(registry=None) if sys.platform == "linux" else _ProcessBasics())
        self._registry.register(_NodeCollector(node, version, gauges, counts))
        self._requests = _Durations(
            "http_server_request_duration_seconds",
            "Requests that were answered.",
            ("http_request_method", "http_route", "http_response_status_code"),
        )
        self._callbacks = _Durations(
            "crdtmesh_host_callback_duration_seconds", "Calls to user functions by HTTP.", ("error_type",)
        )
        self._registry.register(self._requests)
        self._registry.register(self._callbacks)

    def observe_request(self, method: str, route: str, status: int, seconds: float) -> None:
        """Records the duration of an HTTP request.

        Args:
            method: the request's method; unknown methods share one label value.
            route: one of the server's fixed route names.
        """
        self._requests.observe((method if method in _METHODS else "_OTHER", route, status), seconds)

    def observe_callback(self, outcome: str, seconds: float) -> None:
        """Records how long a call to a user function took, by its outcome: `ok` or an error code."""
        self._callbacks.observe(("" if outcome == "ok" else outcome,), seconds)

    def exposition(self, accepted: str = "", hidden: Container[str] = ()) -> tuple[str, bytes]:
        """Returns the content type and body for an `Accept` header. The default is the classic Prometheus format.

        The series of the `hidden` systems are left out.
        """
        encode, content_type = choose_encoder(accepted)
        return content_type, encode(_WithoutSystems(self._registry, hidden) if hidden else self._registry)


class _WithoutSystems(Collector):
    """The metrics of another collector, without the series of some systems."""

    def __init__(self, source: Collector, hidden: Container[str]) -> None:
        self._source = source
        self._hidden = hidden

    def collect(self) -> Iterable[Metric]:
        for family in self._source.collect():
            shown = copy(family)
            shown.samples = [each for each in family.samples if each.labels.get("system", "") not in self._hidden]
            yield shown


class _Durations(Collector):
    """A histogram of seconds. The library's thread-safe histogram would take a thirtieth of an HTTP call's time."""

    def __init__(self, name: str, documentation: str, labels: tuple[str, ...]) -> None:
        self._family = name, documentation, labels
        # By label values: the count in each bucket (not cumulative; the last is +Inf), and the sum.
        self._seen: dict[tuple[object, ...], tuple[list[int], list[float]]] = {}

    def observe(self, labels: tuple[object, ...], seconds: float) -> None:
        """Adds a duration."""
        seen = self._seen.get(labels)
        if seen is None:
            seen = self._seen[labels] = [0] * (len(_SECONDS) + 1), [0.0]
        seen[0][bisect_left(_SECONDS, seconds)] += 1
        seen[1][0] += seconds

    def collect(self) -> Iterable[Metric]:
        name, documentation, names = self._family
        family = HistogramMetricFamily(name, documentation, labels=names)
        bounds = [*map(floatToGoString, _SECONDS), "+Inf"]
        for labels, (counts, total) in self._seen.items():
            buckets = [*zip(bounds, accumulate(counts), strict=True)]
            family.add_metric([str(label) for label in labels], buckets, total[0])
        yield family


class _NodeCollector(Collector):
    def __init__(self, node: str, version: str, gauges: Callable[[], Gauges], counts: Callable[[], Counts]) -> None:
        self._identity = {"service_name": "crdtmesh", "service_instance_id": node, "service_version": version}
        self._gauges = gauges
        self._counts = counts

    def collect(self) -> Iterable[Metric]:
        yield InfoMetricFamily("target", "Which node this is.", value=self._identity)
        yield from _gauge_families(self._gauges())
        yield from _counter_families(self._counts())


def _gauge_families(gauges: Gauges) -> Iterator[Metric]:
    members = GaugeMetricFamily("crdtmesh_gossip_members", "Rows of the membership table.", labels=("state",))
    for state, count in sorted(gauges.members.items()):
        members.add_metric((state,), count)
    yield members
    nodes = GaugeMetricFamily("crdtmesh_nodes", "Nodes of this mesh in the membership table.", labels=("state",))
    for state, count in sorted(gauges.nodes.items()):
        nodes.add_metric((state,), count)
    yield nodes
    yield GaugeMetricFamily("crdtmesh_link_peers", "Nodes to which a link is up.", gauges.links)
    yield GaugeMetricFamily("crdtmesh_actor_hosts", "Connected hosts of actors.", gauges.hosts)
    yield GaugeMetricFamily("crdtmesh_actor_active", "Actors in memory.", gauges.actors)
    yield GaugeMetricFamily("crdtmesh_replication_entries", "States on this node.", gauges.entries)
    yield GaugeMetricFamily("crdtmesh_watch_readers", "Readers that watch state on this node.", gauges.watches)
    yield GaugeMetricFamily("crdtmesh_voters", "Nodes on the voter list.", gauges.voters.all)
    yield GaugeMetricFamily("crdtmesh_voters_missing", "Voters that are unreachable.", gauges.voters.missing)
    yield GaugeMetricFamily(
        "crdtmesh_voters_spare", "Voters that can fail without losing quorum; negative without it.", gauges.voters.spare
    )
    yield GaugeMetricFamily(
        "crdtmesh_voter_list", "Configuration id: equal on nodes with the same voter list.", gauges.voters.label
    )
    yield GaugeMetricFamily("crdtmesh_node_ready", "1 while the node is ready for calls.", int(gauges.is_ready))
    yield GaugeMetricFamily(
        "crdtmesh_application_down",
        "1 while the node's own actors are refused or not running.",
        int(gauges.is_application_down),
    )
    yield GaugeMetricFamily(
        "crdtmesh_vanished_hosts",
        "Hosts that vanished without leaving in the last day, and whose actors have not registered here again.",
        gauges.vanished_hosts,
    )
    yield GaugeMetricFamily(
        "crdtmesh_apart_peers",
        "Present nodes of another cluster with this name, from which this cluster stays apart.",
        gauges.apart_peers,
    )
    yield GaugeMetricFamily(
        "crdtmesh_loop_stall_worst_seconds", "Longest stall of the event loop.", gauges.stall_worst_s
    )
    events, seconds = (
        max(column, default=0) for column in (zip(*gauges.lags, strict=True) if gauges.lags else ((), ()))
    )
    yield GaugeMetricFamily("crdtmesh_replication_lag_events", "Most events that another node lacks.", events)
    yield GaugeMetricFamily("crdtmesh_replication_lag_seconds", "Age of the oldest event that a peer lacks.", seconds)
    yield GaugeMetricFamily(
        "crdtmesh_stranded_rights",
        "Stock in bounded counters that is held by members that were removed, replaced or restored.",
        gauges.stranded_rights,
    )
    yield GaugeMetricFamily(
        "crdtmesh_hung_handlers",
        "Handlers of concurrent actors that still run at this node's hosts, although their turns were abandoned.",
        gauges.hung_handlers,
    )
    standing = GaugeMetricFamily("crdtmesh_standing", "1 for the standing of this node's copy.", labels=["standing"])
    for name, is_present in gauges.standings.items():
        standing.add_metric([name], is_present)
    yield standing
    yield GaugeMetricFamily(
        "crdtmesh_missing_events",
        "Replication events that this node missed while it was away, and is still fetching.",
        gauges.missing_events,
    )
    yield GaugeMetricFamily(
        "crdtmesh_silent_hosts",
        "Hosts of this node that have sent nothing for at least 30 seconds since a call to them timed out.",
        gauges.silent_hosts,
    )
    yield from work_families(gauges.work)
    yield from remote_families(gauges.remotes)
    if gauges.room_bytes is not None:
        yield GaugeMetricFamily(
            "crdtmesh_disk_free_bytes", "Free space on the disk of the data directory.", gauges.room_bytes
        )
    if gauges.certificate_ends_s is not None:
        yield GaugeMetricFamily(
            "crdtmesh_certificate_expiry_timestamp_seconds",
            "When this node's certificate expires, in seconds since 1970.",
            gauges.certificate_ends_s,
        )


def _counter_families(counts: Counts) -> Iterator[Metric]:
    families: dict[_Family, list[tuple[str, int]]] = {LABELLED["call.failed."]: [("", counts.calls_ok)]}
    for name, count in sorted(counts.totals.items()):
        if name in _GOING_DOWN:
            yield GaugeMetricFamily(*_GOING_DOWN[name][:2], count / 1_000 if name.endswith("_ms") else count)
        elif name not in _SKIPPED:
            family, label = _family(name)
            families.setdefault(family, []).append((label, count))
    for family, samples in families.items():
        metric = CounterMetricFamily(family.name, family.help, labels=(family.label,) if family.label else ())
        for label, count in samples:
            metric.add_metric((label,) if family.label else (), count)
        yield metric
    yield from action_families(counts.actions)


def _family(name: str) -> tuple[_Family, str]:
    if name in _LABELS:
        return _LABELS[name]
    for prefix, family in LABELLED.items():
        if name.startswith(prefix):
            return family, name.removeprefix(prefix)
    return _Family(f"crdtmesh_{name.replace('.', '_')}", TOTALS.get(name, f"Total of {name}.")), ""
