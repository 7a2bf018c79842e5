"""What is measured. The usual sizes are such that a whole run takes about four minutes of CPU time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from benchmarks.tenfold import commands, http, other_sdks, python
from benchmarks.tenfold.meter import Run


class Feature(NamedTuple):
    """Rows that build on each other, and so run together on a node of their own."""

    interface: str
    measure: Callable[[Run], Awaitable[None]]
    size: int

    @property
    def name(self) -> str:
        """The name that patterns select."""
        return f"{self.interface}/{self.measure.__name__}"


FEATURES: Final = (
    Feature("python", python.keys, 500),
    Feature("python", python.watches, 90),
    Feature("python", python.collections, 1_000),
    Feature("python", python.tables, 5_000),
    Feature("python", python.locks, 300),
    Feature("python", python.calls, 300),
    Feature("python", python.instances, 200),
    Feature("python", python.delayed_calls, 200),
    Feature("python", python.jobs, 100),
    Feature("python", python.messages, 500),
    Feature("python", python.histories, 300),
    Feature("go", other_sdks.keys, 200),
    Feature("go", other_sdks.calls, 100),
    Feature("typescript", other_sdks.keys, 200),
    Feature("typescript", other_sdks.calls, 100),
    Feature("http", http.keys, 300),
    Feature("http", http.delayed_calls, 300),
    Feature("http", http.messages, 500),
    Feature("http", http.schedules, 200),
    Feature("commands", commands.keys, 1_000),
    Feature("commands", commands.tables, 2_000),
    Feature("commands", commands.delayed_calls, 300),
    Feature("commands", commands.histories, 100),
)
