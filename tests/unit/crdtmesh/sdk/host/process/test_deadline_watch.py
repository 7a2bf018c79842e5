"""The watchdog of a host of `--host-command`, with a short limit."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

PROGRAM = """
import asyncio, ctypes, pdb, time
from crdtmesh.sdk.host.process.deadline_watch import DeadlineWatch

hold_gil = ctypes.PyDLL(None).sleep

async def main():
    watch = DeadlineWatch(0.5)
    with watch.watching():
        watch.turn_starts("first", {timeout_s})
        {allowed}
        print("finished", flush=True)
        await asyncio.sleep(0.1)
        watch.turn_ended("first")
        await asyncio.sleep(0.1)
        watch.turn_starts("second", 0.1)
        {hang}(100)

asyncio.run(main())
"""


@pytest.mark.parametrize(
    ("timeout_s", "allowed", "hang"),
    [
        pytest.param(200, "time.sleep(1)", "hold_gil", id="long deadline"),
        pytest.param(None, "hold_gil(1)", "time.sleep", id="job"),
        pytest.param(0.1, "pdb.set_trace()", "time.sleep", id="debugger"),
    ],
)
def test_only_a_turn_that_blocks_past_its_deadline_ends_the_process(timeout_s, allowed, hang):
    command = [sys.executable, "-c", PROGRAM.format(timeout_s=timeout_s, allowed=allowed, hang=hang)]
    done = subprocess.run(command, input="time.sleep(1)\ncontinue\n", capture_output=True, text=True, check=False)
    assert "finished" in done.stdout
    assert "Timeout" in done.stderr
    assert 1 == done.returncode
