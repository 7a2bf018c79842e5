"""Gauges of durable work: what waits, runs and has failed, and how far consumers and projections are behind.

Every node reports the whole mesh, so queries take the maximum over nodes instead of the sum.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from prometheus_client.core import GaugeMetricFamily
lazy from prometheus_client.metrics_core import Metric


class WorkRow(NamedTuple):
    """The work of one kind for one action; `crdtmesh.v1.WorkStatus` describes the fields."""

    kind: str
    system: str = ""
    actor: str = ""
    action: str = ""
    waiting: int = 0
    delayed: int = 0
    running: int = 0
    dead: int = 0
    oldest_s: float = 0.0

    def plus(self, other: WorkRow) -> WorkRow:
        """Returns this row with the work of another row added."""
        return self._replace(
            waiting=self.waiting + other.waiting,
            delayed=self.delayed + other.delayed,
            running=self.running + other.running,
            dead=self.dead + other.dead,
            oldest_s=max(self.oldest_s, other.oldest_s),
        )


class LagRow(NamedTuple):
    """How far a subscriber or a projection is behind; `crdtmesh.v1.SourceLag` describes the fields."""

    system: str = ""
    actor: str = ""
    source: str = ""
    pending: int = 0
    oldest_s: float = 0.0
    problem: str = ""
    lower_bound: bool = False

    def plus(self, other: LagRow) -> LagRow:
        """Returns this row with the lag of another row added."""
        return self._replace(
            pending=self.pending + other.pending,
            oldest_s=max(self.oldest_s, other.oldest_s),
            problem=self.problem or other.problem,
            lower_bound=self.lower_bound or other.lower_bound,
        )


class PauseRow(NamedTuple):
    """A pause; `crdtmesh.v1.PauseStatus` describes the fields."""

    system: str = ""
    actor: str = ""
    action: str = ""
    since_ms: int = 0
    parent: str = ""

    @property
    def since_s(self) -> float:
        """When it began, in Unix seconds."""
        return self.since_ms / 1000


class Work(NamedTuple):
    """The durable work of the mesh. A row without an actor is the sum of the rows beyond the row limit.

    Attributes:
        rows: jobs, calls and messages by action.
        consumers, projections: the lag of each consumer group and projection.
        gaps: events that projections have missed permanently, as `pending`, and the latest gap as `problem`.
        pauses: what an operator has paused.
        rate_limited: those of `rows` whose jobs have a live host with a rate limit. Waiting is normal for them.
    """

    rows: Sequence[WorkRow] = ()
    consumers: Sequence[LagRow] = ()
    projections: Sequence[LagRow] = ()
    gaps: Sequence[LagRow] = ()
    pauses: Sequence[PauseRow] = ()
    rate_limited: Sequence[WorkRow] = ()


_KINDS: Final = ("call", "job", "message")

_WORK: Final = (
    ("waiting", "crdtmesh_work_waiting", "Jobs, durable calls and messages that are due and have not started."),
    ("delayed", "crdtmesh_work_delayed", "Jobs and durable calls that are not due yet."),
    ("running", "crdtmesh_work_running", "Jobs, durable calls and messages that are running."),
    ("dead", "crdtmesh_work_dead_letters", "Dead letters that have not been retried or dropped."),
    ("oldest_s", "crdtmesh_work_oldest_waiting_seconds", "Time for which the oldest waiting item has been due."),
)
_RATE_LIMITED: Final = (
    ("waiting", "crdtmesh_work_rate_limited", "Waiting jobs of an action that has a host with a rate limit."),
)
_CONSUMERS: Final = (
    ("pending", "crdtmesh_consumer_lag_messages", "Durable messages that a consumer group has not acknowledged."),
    ("oldest_s", "crdtmesh_consumer_lag_seconds", "Age of the oldest unacknowledged message."),
)
_PROJECTIONS: Final = (
    ("pending", "crdtmesh_projection_lag_events", "Events that a projection has not applied."),
    ("oldest_s", "crdtmesh_projection_lag_seconds", "Age of the oldest event that a projection has not applied."),
)
_PAUSES: Final = (
    (
        "since_s",
        "crdtmesh_work_paused_since_seconds",
        "Unix time at which an operator paused the work. A pause with a parent has the actor PARENT/NAME.",
    ),
)
_GAPS: Final = (("pending", "crdtmesh_projection_missed_events", "Events that a projection can no longer apply."),)


def work_families(work: Work) -> Iterator[Metric]:
    """Yields the gauges. The series without an actor always exist, so that an idle mesh reports 0."""
    rows = [*map(WorkRow, _KINDS), *work.rows]
    yield from _families(_WORK, ("kind", "system", "actor", "action"), rows)
    yield from _families(_RATE_LIMITED, ("kind", "system", "actor", "action"), [WorkRow("job"), *work.rate_limited])
    # An instance's series must differ from those of its namesakes, because alerts match pauses to work by these labels.
    pauses = [row._replace(actor=f"{row.parent}/{row.actor}") if row.parent else row for row in work.pauses]
    yield from _families(_PAUSES, ("system", "actor", "action"), [PauseRow(), *pauses])
    yield from _families(_CONSUMERS, ("system", "actor", "topic"), [LagRow(), *work.consumers])
    yield from _families(_PROJECTIONS, ("system", "actor", "source"), [LagRow(), *work.projections])
    yield from _families(_GAPS, ("system", "actor", "source"), [LagRow(), *work.gaps])


def _families(
    gauges: Sequence[tuple[str, str, str]], labels: tuple[str, ...], rows: Sequence[WorkRow | LagRow | PauseRow]
) -> Iterator[Metric]:
    by_labels = {tuple(map(str, row[: len(labels)])): row for row in rows}
    for field, name, documentation in gauges:
        family = GaugeMetricFamily(name, documentation, labels=labels)
        for values, row in by_labels.items():
            family.add_metric(values, getattr(row, field))
        yield family
