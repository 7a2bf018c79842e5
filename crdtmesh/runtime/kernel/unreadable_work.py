"""Queued work that a host cannot read, because another release wrote its argument or its actor's state.

Such work is retried like a call of an unknown action (`durable.tasks.retry`). This module remembers the recent cases,
for the warnings of `status` and for the choice of another host.
"""

from collections.abc import Container
from typing import Final, NamedTuple

from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.messages import HostId

REMEMBERED_NS: Final = 20_000_000_000
"""How long a report counts. Work that still waits is retried every five seconds, a job on one node after another."""

_FIELD_CHARS_MAX: Final = 256  # far above a name in any program


class Unreadable(NamedTuple):
    """A host's report that it cannot read a task."""

    actor: ActorAddress
    action: str
    host: HostId
    message: str
    at_ns: int


class UnknownField(NamedTuple):
    """A field for which the work of a declared action waits."""

    actor: ActorAddress
    action: str
    name: str


class _FieldReport(NamedTuple):
    name: str
    host: HostId
    at_ns: int


class UnreadableWork:
    """The latest report for each declared action."""

    def __init__(self) -> None:
        self._latest: dict[tuple[ActorAddress, str], Unreadable] = {}
        self._fields: dict[tuple[ActorAddress, str], _FieldReport] = {}

    def add(self, report: Unreadable) -> None:
        """Replaces the report for an action."""
        self._latest[declared_as(report.actor), report.action] = report

    def add_field(self, report: Unreadable, name: str) -> None:
        """Records the unknown field of a task or event, unless it has no name that an operator could type."""
        if name.isprintable() and 0 < len(name) <= _FIELD_CHARS_MAX:
            self._fields[declared_as(report.actor), report.action] = _FieldReport(name, report.host, report.at_ns)

    def unknown_fields(self, now_ns: int, stuck: Container[ActorAddress]) -> list[UnknownField]:
        """Returns the fields for which work probably still waits. The `stuck` projections retry only rarely."""
        return [
            UnknownField(actor, action, report.name)
            for (actor, action), report in self._fields.items()
            if now_ns - report.at_ns < REMEMBERED_NS or actor in stuck
        ]

    def forget_fields(self, actor: ActorAddress, action: str) -> None:
        """Drops an action's unknown field, because its work may run now."""
        self._fields.pop((actor, action), None)

    def host_lost(self, host: HostId) -> None:
        """Drops the reports of a host."""
        self._latest = {key: report for key, report in self._latest.items() if report.host != host}
        self._fields = {key: report for key, report in self._fields.items() if report.host != host}

    def last_host(self, actor: ActorAddress, action: str) -> HostId | None:
        """Returns the host that last failed to read a task of an action, or None."""
        report = self._latest.get((declared_as(actor), action))
        return None if report is None else report.host

    def recent(self, now_ns: int) -> list[Unreadable]:
        """Returns the reports about work that probably still waits."""
        return [report for report in self._latest.values() if now_ns - report.at_ns < REMEMBERED_NS]
