"""Queued work that a host cannot read, because another release wrote its argument or its actor's state.

Such work is retried like a call of an unknown action (`durable.retry`). This module remembers the recent cases, for
the warnings of `status` and for the choice of another host.
"""

from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import CONSUMER_METADATA, JOB_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.messages import CallExtra, HostId
from crdtmesh.runtime.state.history.offsets import delivery_in

REMEMBERED_NS: Final = 20_000_000_000
"""How long a report counts. Work that still waits is retried every five seconds, a job on one node after another."""


def is_task(extra: CallExtra | None) -> bool:
    """Whether a call is an attempt of a durable call, a durable message or a job."""
    if extra is None:
        return False
    if extra.is_kept or CONSUMER_METADATA in extra.metadata:  # a peer's message arrives without `is_kept`
        return True
    # A pipe or forward inherits a job's id, but the job has already run by then.
    return JOB_METADATA in extra.metadata and not extra.hops


def is_queued(extra: CallExtra) -> bool:
    """Whether a call is stored, so that it can wait for another release: a task, or an event for a projection."""
    return is_task(extra) or delivery_in(extra.metadata.get(OPERATION_METADATA, "")) is not None


class Unreadable(NamedTuple):
    """A host's report that it cannot read a task."""

    actor: ActorAddress
    action: str
    host: HostId
    message: str
    at_ns: int


class UnreadableWork:
    """The latest report for each declared action."""

    def __init__(self) -> None:
        self._latest: dict[tuple[ActorAddress, str], Unreadable] = {}

    def add(self, report: Unreadable) -> None:
        """Replaces the report for an action."""
        self._latest[declared_as(report.actor), report.action] = report

    def host_lost(self, host: HostId) -> None:
        """Drops the reports of a host."""
        self._latest = {key: report for key, report in self._latest.items() if report.host != host}

    def last_host(self, actor: ActorAddress, action: str) -> HostId | None:
        """Returns the host that last failed to read a task of an action, or None."""
        report = self._latest.get((declared_as(actor), action))
        return None if report is None else report.host

    def recent(self, now_ns: int) -> list[Unreadable]:
        """Returns the reports about work that probably still waits."""
        return [report for report in self._latest.values() if now_ns - report.at_ns < REMEMBERED_NS]
