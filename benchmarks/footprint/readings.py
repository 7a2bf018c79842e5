"""What a process has used so far, from `/proc`, and the line that reports one figure."""

from __future__ import annotations

import contextlib
from pathlib import Path

import psutil  # type: ignore[import-untyped]

from benchmarks.measures import Line


def resident_mb(pid: int) -> float:
    """Returns a process's resident memory in MB."""
    return float(psutil.Process(pid).memory_info().rss) / 1e6


def cpu_s(pid: int) -> float:
    """Returns the CPU time of a process, without its children."""
    times = psutil.Process(pid).cpu_times()
    return float(times.user + times.system)


def written_bytes(pid: int) -> int:
    """Returns the bytes that a process has sent to the disk. The file system's journal is not included."""
    return int(psutil.Process(pid).io_counters().write_bytes)


def wake_ups(pid: int) -> int:
    """Returns how often the threads of a process have gone to sleep."""
    count = 0
    for path in Path(f"/proc/{pid}/task").glob("*/status"):
        with contextlib.suppress(OSError):  # the thread has ended
            count += int(path.read_text().partition("\nvoluntary_ctxt_switches:")[2].split()[0])
    return count


def figure(case: str, value: float, unit: str) -> Line:
    """Returns the line for a figure without a baseline."""
    return Line(
        bench="footprint",
        case=case,
        base=None,
        subject=case,
        concurrency=1,
        ratio=None,
        base_rate=None,
        subject_rate=value,
        server_cpu=None,
        p50_ms=None,
        p99_ms=None,
        unit=unit,
    )
