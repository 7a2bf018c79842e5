"""A node like `crdtmesh up` that records the longest stall of its event loop.

Stalls are measured in CPU time of the process, so that other processes do not distort them. Time that the loop's thread
spent waiting for a CPU is excluded too. The result, in seconds, is written to the file that BENCHMARK_BEATS names. The
reader of that file resets it.
"""

from __future__ import annotations

import asyncio
import mmap
import os
import struct
import time
from pathlib import Path
from typing import Final

from crdtmesh.cli.main import cli
from crdtmesh.cli.node import up

VARIABLE: Final = "BENCHMARK_BEATS"

FIGURE: Final = struct.Struct("<d")

_INTERVAL_S: Final = 0.001

# Scheduler statistics of the main thread, which runs the loop: ns running, ns runnable, and time slices.
_SCHEDULED: Final = "/proc/self/schedstat"


def _beating() -> asyncio.AbstractEventLoop:
    """Creates the node's loop with a continuously repeating timer that detects stalls."""
    loop = _usual()()
    with Path(os.environ[VARIABLE]).open("r+b") as file:
        longest = mmap.mmap(file.fileno(), FIGURE.size)
    scheduled = os.open(_SCHEDULED, os.O_RDONLY)

    def look() -> tuple[float, float, float]:
        ran_ns, waited_ns, _ = os.pread(scheduled, 99, 0).split()
        return time.process_time(), int(ran_ns) / 1e9, int(waited_ns) / 1e9

    last = look()

    def beat() -> None:
        nonlocal last
        now = look()
        used_s, ran_s, waited_s = (after - before for after, before in zip(now, last, strict=True))
        hold_s = max(ran_s, used_s - waited_s)
        if hold_s > FIGURE.unpack_from(longest)[0]:
            FIGURE.pack_into(longest, 0, hold_s)
        last = now
        loop.call_later(_INTERVAL_S, beat)

    loop.call_soon(beat)
    return loop


_usual: Final = up.loop_factory

if __name__ == "__main__":
    up.loop_factory = lambda: _beating
    cli()
