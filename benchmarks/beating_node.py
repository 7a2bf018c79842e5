"""A node like `crdtmesh up`, whose loop notes the longest time in which it answered nobody.

Time is processor time of the process, so that other processes of the machine don't count. Neither does the time that
the loop's thread waited for a processor which they had, while a thread of this process went on. The figure, in seconds,
stands in the file that BENCHMARK_BEATS names; who reads it sets it back.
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

# Of the first thread, which has the loop: nanoseconds on a processor, nanoseconds ready for one, and turns on it.
_SCHEDULED: Final = "/proc/self/schedstat"


def _beating() -> asyncio.AbstractEventLoop:
    """The loop of a node, with a timer that never rests."""
    loop = (_usual() or asyncio.new_event_loop)()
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
