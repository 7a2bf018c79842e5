"""`crdtmesh up` that logs its stalls in CPU time, which a busy machine does not distort.

SIGUSR1 sets its wall clock forward, by the seconds in the file that `CLOCK_PATH` names.
"""

import asyncio
import json
import os
import runpy
import signal
import sys
import time
from pathlib import Path

from crdtmesh.node.node import Node

CHECK_PERIOD_S = 0.02
LOGGED_S_MIN = 0.05


def watch_stalls(before_s):
    now_s = time.thread_time()
    if now_s - before_s >= LOGGED_S_MIN:
        print(json.dumps({"stall_cpu_s": now_s - before_s}), file=sys.stderr, flush=True)
    asyncio.get_running_loop().call_later(CHECK_PERIOD_S, watch_stalls, now_s)


def set_clock_forward():
    ahead_ns, true_ns = int(Path(os.environ["CLOCK_PATH"]).read_text()) * 10**9, time.time_ns
    time.time_ns = lambda: true_ns() + ahead_ns


async def start(node, start_node=Node.start):
    await start_node(node)
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, set_clock_forward)
    watch_stalls(time.thread_time())


if __name__ == "__main__":
    Node.start = start
    runpy.run_module("crdtmesh.cli", run_name="__main__")
