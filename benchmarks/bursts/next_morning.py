"""Runs `beating_node` with a wall clock that is twelve hours ahead."""

import runpy
import time
from typing import Final

_NIGHT_NS: Final = 12 * 3_600 * 10**9

if __name__ == "__main__":
    real_ns = time.time_ns
    time.time_ns = lambda: real_ns() + _NIGHT_NS
    runpy.run_module("benchmarks.beating_node", run_name="__main__")
