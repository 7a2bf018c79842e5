"""The published tables in which each cell is one reading of one run, instead of a comparison of medians."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from benchmarks.figures.numbers import number
from benchmarks.figures.results import Run


class Column(NamedTuple):
    """Where a column's readings are: in one case of a step, or else in all. `prefix` names one of several systems."""

    step: str
    case: str = ""
    prefix: str = ""


class ReadingTable(NamedTuple):
    """The columns of a table by their titles, and the title of each reading that has a row."""

    columns: dict[str, Column]
    rows: dict[str, str]

    def heads(self) -> Sequence[str]:
        """Returns the titles of the columns."""
        return "", *self.columns

    def steps(self) -> set[str]:
        """Returns the names of the steps that have its readings."""
        return {column.step for column in self.columns.values()}

    def lines(self, runs: Sequence[Run]) -> Iterator[Sequence[str]]:
        """Yields the cells of each row. A cell is empty if its column has no such reading."""
        columns = [_readings(runs, column) for column in self.columns.values()]
        for name, title in self.rows.items():
            yield title, *(number(column[name]) if name in column else "" for column in columns)


def _readings(runs: Sequence[Run], column: Column) -> dict[str, float]:
    lines = [line for run in runs if run.step == column.step for line in run.lines if column.case in ("", line["case"])]
    return {line["subject"].removeprefix(column.prefix): line["subject_rate"] for line in lines}


def _stream_columns(case: str) -> dict[str, Column]:
    systems = {"crdtmesh": "crdtmesh", "Redis Streams": "redis", "NATS JetStream": "nats"}
    return {title: Column("streams", case, f"{name}: ") for title, name in systems.items()}


READING_TABLES: Final = {
    "sizing": ReadingTable(
        {
            "100,000 orders": Column("volume", "orders"),
            "The same, replacing a node": Column("volume", "replacement"),
            "Redis": Column("volume", "redis_orders"),
            "etcd": Column("volume", "etcd_orders"),
            "A million orders": Column("large_volume", "orders"),
            "Redis, a million": Column("large_volume", "redis_orders"),
        },
        {
            "memory": "Resident memory, MB",
            "disk": "Disk, MB",
            "start": "Start, CPU seconds",
            "join": "A joining node, CPU seconds",
            "backup": "Backup, CPU seconds",
            "failed calls": "Calls that fail during the join",
            "stall of a join": "Longest stall of a ready node in the join, s",
            "stall of the web UI": "Longest stall for the web UI, s",
        },
    ),
    "large_mesh": ReadingTable(
        {"30 nodes": Column("large_mesh")},
        {
            "formed": "Until they are one cluster, s",
            "idle_messages": "Messages that an idle non-voter sends per second",
            "idle_frames": "Its frames and packets per second, with keepalives",
            "idle_cpu": "Its CPU time, % of a core",
        },
    ),
    "bursts": ReadingTable(
        {
            "One plain message to all": Column("bursts", "message"),
            "Their timers after a night off": Column("bursts", "timers"),
            "Their expiry": Column("bursts", "expiry"),
        },
        {
            "longest stall": "Longest stall of a node, s",
            "longest wait": "Another call's longest wait, s",
            "CPU time": "CPU time, s",
            "failed calls": "Calls that fail",
            "missed": "Instances that are missed",
            "still listed": "Instances that have not expired",
        },
    ),
    "bulk_appends": ReadingTable(
        {
            **_stream_columns("bulk"),
            "crdtmesh, 200,000 in appends of 20": Column("small_appends", "polls", "crdtmesh: "),
        },
        {
            "memory of a node": "Resident memory, MB",
            "disk of a node": "Disk, MB",
            "CPU time of all nodes": "CPU time of all three nodes, s",
            "growth of that CPU time from a tenth": "That time, relative to a tenth of the readings",
        },
    ),
    "single_appends": ReadingTable(
        _stream_columns("single"),
        {
            "written for an append, at its node": "Written for each at its node, kB",
            "written for an append, at a peer": "The same at a peer, kB",
        },
    ),
}
