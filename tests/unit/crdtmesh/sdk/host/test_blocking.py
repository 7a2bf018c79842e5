"""The watchdog of a host's event loop, beside a debugger."""

import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, pdb, time
from crdtmesh.sdk.host.blocking import BlockingWatch

async def main():
    watch = asyncio.create_task(BlockingWatch(1, allows_debugger=True).run())
    await asyncio.sleep(0)
    pdb.set_trace()
    print("continued", flush=True)
    time.sleep(60)

asyncio.run(main())
"""


@pytest.mark.slow
def test_watchdog_waits_for_a_debugger_and_ends_a_handler_that_blocks_afterwards() -> None:
    typed = "time.sleep(1.5)\ncontinue\n"
    done = subprocess.run([sys.executable, "-c", PROGRAM], input=typed, capture_output=True, text=True, check=False)
    assert "continued" in done.stdout
    assert "The event loop is blocked" in done.stderr
    assert 1 == done.returncode
