"""The mesh's jobs, durable calls and durable messages as one node sees them, for `status`, gauges and warnings."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Final, TypeVar

from crdtmesh.common.terminal_text import counted
from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability.work import LagRow, PauseRow, Work, WorkRow
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.runtime.work_counts import Lag, WorkCount

ROWS_MAX: Final = 100
"""Maximum number of per-actor rows in each `status` table of jobs, calls and messages.

It bounds the size of a status and the series of each gauge.
"""

STUCK_S: Final = 300.0
"""Work that has been due for this long while none of it runs is stuck. A restart or a deployment takes less."""

MAYBE_RUNNING_S: Final = 900.0
"""Calls and messages of a hosted actor count as stuck only after this time.

A node does not know which of them are running on other nodes, and they run for ten minutes at most.
"""

WARNINGS_MAX: Final = 5
"""Maximum number of warnings per condition. The tables of `status` show the rest."""

LAG_PERIOD_S: Final = 1.0
"""How often the lag of projections is brought up to date. A source that changes more often is counted only once."""

_NOUNS: Final = {"call": "durable call", "job": "job", "message": "durable message"}

Row = TypeVar("Row", WorkRow, LagRow)


async def count_lags(runtime: Runtime) -> None:
    """Keeps counting the events that projections lack, because one request has time to count only a few sources."""
    while True:
        has_more = runtime.projections.meter.step()
        await asyncio.sleep(0 if has_more else LAG_PERIOD_S)


def work_of(runtime: Runtime, *, wall_ms: int) -> Work:
    """Counts jobs, durable calls and durable messages.

    Complexity: O(actions and subscribers with work), regardless of how much work they have.
    """
    counts = [*runtime.calls.counts(), *runtime.jobs.counts()]
    gaps = [Lag(gap.actor, gap.source, gap.missed, problem=gap.latest) for gap in runtime.projections.gaps.totals()]
    work = summarize(counts, runtime.reports.consumer_lags(), runtime.projections.lags(), gaps, wall_ms=wall_ms)
    pauses = sorted(runtime.queues.pauses.since_ms.items())
    rows = [PauseRow(each.system, each.actor, each.action, since_ms, each.parent) for each, since_ms in pauses]
    jobs = [row for row in work.rows if row.kind == "job"]
    limited = [row for row in jobs if runtime.instances.has_rate(ActorAddress(row.system, row.actor), row.action)]
    return work._replace(pauses=rows, rate_limited=limited)


def summarize(
    counts: Iterable[WorkCount],
    consumers: Iterable[Lag],
    projections: Iterable[Lag],
    gaps: Iterable[Lag],
    *,
    wall_ms: int,
) -> Work:
    """Adds up the counts of each action and subscriber, and keeps the rows that most need attention."""

    def age_s(since_ms: int) -> float:
        return max(0, wall_ms - since_ms) / 1000 if since_ms else 0.0

    def lag_rows(lags: Iterable[Lag]) -> list[LagRow]:
        rows = (
            LagRow(
                system=lag.actor.system,
                actor=declared_as(lag.actor).name,
                source=lag.source,
                pending=lag.pending,
                oldest_s=age_s(lag.oldest_ms),
                problem=lag.problem,
                lower_bound=lag.is_lower_bound,
            )
            for lag in lags
        )
        return _bounded(rows, 3, lambda row: (bool(row.problem), row.oldest_s), lambda _: LagRow())

    rows = (
        WorkRow(
            kind=each.kind,
            system=each.actor.system,
            actor=declared_as(each.actor).name,
            action=each.action,
            waiting=each.waiting,
            delayed=each.delayed,
            running=each.running,
            dead=each.dead,
            oldest_s=age_s(each.oldest_due_ms) if each.waiting else 0.0,
        )
        for each in counts
        if each.waiting or each.delayed or each.running or each.dead
    )
    work = _bounded(rows, 4, lambda row: (_is_stuck(row), row.dead, row.waiting), lambda row: WorkRow(row.kind))
    return Work(work, lag_rows(consumers), lag_rows(projections), lag_rows(gaps))


def _bounded(
    rows: Iterable[Row], names: int, urgency: Callable[[Row], tuple[float, ...]], rest_of: Callable[[Row], Row]
) -> list[Row]:
    """Adds up rows whose first `names` fields are equal. Rows beyond `ROWS_MAX` are added to rows without an actor."""
    ranked: list[Row] = sorted(_added(rows, names), key=urgency, reverse=True)
    rest: list[Row] = [rest_of(row).plus(row) for row in ranked[ROWS_MAX:]]
    named: list[Row] = sorted(ranked[:ROWS_MAX])
    named.extend(_added(rest, names))
    return named


def _added(rows: Iterable[Row], names: int) -> list[Row]:
    found: dict[tuple[object, ...], Row] = {}
    for row in rows:
        key = row[:names]
        found[key] = found[key].plus(row) if key in found else row
    return list(found.values())


def _is_stuck(row: WorkRow) -> bool:
    return bool(row.actor) and not row.running and row.oldest_s >= STUCK_S


def _is_paused(row: WorkRow, work: Work) -> bool:
    actions = {
        each.action for each in work.pauses if (each.system, each.actor, each.parent) == (row.system, row.actor, "")
    }
    return "" in actions or row.action in actions


def work_warnings(work: Work, has_host: Callable[[str, str], bool], remote: Collection[str] = ()) -> Iterator[str]:
    """Yields the warnings about dead letters, stuck work, and projections that are stuck or incomplete.

    Args:
        work: from `summarize`.
        has_host: whether a live node has a host for an actor, given its system and name.
        remote: the systems of other meshes, whose hosts are not known here.
    """
    if failed := [row for row in work.rows if row.dead]:
        most = max(failed, key=lambda row: (bool(row.actor), row.dead))
        total = sum(row.dead for row in failed)
        share = "" if most.dead == total else f", {most.dead:,} of them"
        yield Condition.DEAD_LETTERS.says(count=counted(total, "dead letter"), share=share, target=_target(most))
    unrestrained = [row for row in work.rows if not _is_paused(row, work) and row not in work.rate_limited]
    for row in _oldest([row for row in unrestrained if _is_stuck(row)]):
        is_hosted = row.system in remote or has_host(row.system, row.actor)
        if is_hosted and row.kind != "job" and row.oldest_s < MAYBE_RUNNING_S:
            continue
        if is_hosted or row.kind != "message":  # a subscriber without a host has a warning of its own
            condition = Condition.WORK_STUCK if is_hosted else Condition.WORK_WITHOUT_HOST
            count = counted(row.waiting, _NOUNS.get(row.kind, row.kind))
            yield condition.says(count=count, target=_target(row), age=_age(row.oldest_s))
    for lag in _oldest([lag for lag in work.projections if lag.actor and (lag.problem or lag.oldest_s >= STUCK_S)]):
        reason = lag.problem or f"the oldest is {_age(lag.oldest_s)} old"
        count = ("at least " if lag.lower_bound else "") + counted(lag.pending, "event")
        yield Condition.PROJECTION_BEHIND.says(
            actor=f"{lag.system}/{lag.actor}", count=count, source=lag.source, reason=reason
        )
    for gap in _oldest([gap for gap in work.gaps if gap.actor]):
        yield Condition.PROJECTION_INCOMPLETE.says(
            actor=f"{gap.system}/{gap.actor}",
            count=counted(gap.pending, "event"),
            source=gap.source,
            latest=gap.problem,
        )


def _oldest(rows: Sequence[Row]) -> list[Row]:
    return sorted(rows, key=lambda row: -row.oldest_s)[:WARNINGS_MAX]


def _target(row: WorkRow) -> str:
    return f"{row.system}/{row.actor} {row.action}".strip()


def _age(seconds: float) -> str:
    return f"{seconds // 60:.0f} min" if seconds < 7200 else f"{seconds // 3600:.0f} h"
