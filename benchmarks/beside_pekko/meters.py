"""Readings of the clock, and of the CPU time and traffic of nodes. Linux only."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

import psutil  # type: ignore[import-untyped]

# The position of the sent bytes in an interface's line of /proc/net/dev, after its name.
_SENT_BYTES_FIELD: Final = 8


class Reading(NamedTuple):
    """Totals of some nodes. The bytes are those sent, including the headers of Ethernet, IP and TCP."""

    time_s: float
    cpu_s: float
    sent_bytes: int

    def since(self, earlier: Reading) -> Reading:
        """Returns the growth of each total."""
        return Reading(self.time_s - earlier.time_s, self.cpu_s - earlier.cpu_s, self.sent_bytes - earlier.sent_bytes)


def read(pids: Sequence[int]) -> Reading:
    """Reads the totals of processes that each have a network namespace of their own."""
    return Reading(time.monotonic(), sum(map(_cpu_s, pids)), sum(map(_sent_bytes, pids)))


def resident_bytes(pid: int) -> int:
    """Returns the resident memory of a process."""
    return int(psutil.Process(pid).memory_info().rss)


def _cpu_s(pid: int) -> float:
    # This is the clock of clock_getcpuclockid(3). The ticks in /proc are too coarse for an idle node.
    return time.clock_gettime(~pid << 3 | 2)


def _sent_bytes(pid: int) -> int:
    interfaces = Path(f"/proc/{pid}/net/dev").read_text(encoding="ascii")
    return int(interfaces.partition("eth0:")[2].split()[_SENT_BYTES_FIELD])
