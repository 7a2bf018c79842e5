"""The watchdog of a host's event loop, beside a debugger and on a paused machine."""

import signal
import subprocess
import sys
import time

import pytest

PROGRAM = """
import asyncio, pdb, time
from crdtmesh.sdk.host.process.blocking import BlockingWatch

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


IDLE_PROGRAM = """
import asyncio, ctypes, sys
from crdtmesh.sdk.host.process.blocking import BlockingWatch
from crdtmesh.sdk.host.process.deadline_watch import DeadlineWatch

async def serve(watch):
    watch.turn_starts("first", 0.1)
    getattr(watch, sys.argv[1])("first")
    await asyncio.sleep(0.3)
    print("idle", flush=True)
    await asyncio.to_thread(input)
    print("continued", flush=True)
    watch.turn_starts("second", 0.1)
    ctypes.PyDLL(None).sleep(100)  # holds the GIL

async def blocking():
    watch = BlockingWatch(1)
    await asyncio.gather(watch.run(), serve(watch))

async def deadline():
    watch = DeadlineWatch(1)
    with watch.watching():
        await serve(watch)
"""


@pytest.mark.slow
@pytest.mark.parametrize("watch", ["blocking", "deadline"])
@pytest.mark.parametrize("then", ["turn_ended", "turn_waits"])
def test_idle_host_survives_a_pause_and_is_still_watched(watch, then):
    command = [sys.executable, "-c", f"{IDLE_PROGRAM}\nasyncio.run({watch}())", then]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as host:
        assert "idle\n" == host.stdout.readline()
        host.send_signal(signal.SIGSTOP)
        time.sleep(1.5)
        host.send_signal(signal.SIGCONT)
        output, errors = host.communicate("\n", timeout=60)
    assert "continued\n" == output
    assert "Timeout" in errors
    assert 1 == host.returncode
