"""Ctrl-C at any moment of a blocking call cancels the call, and leaves the background loop usable."""

import asyncio
import concurrent.futures
import gc
import itertools
import sys
import threading

import pytest

from crdtmesh.sdk.client import background

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


class Interrupter:
    """A trace function that raises `KeyboardInterrupt` before the calling thread's n-th instruction."""

    def __init__(self, instructions):
        self.left = instructions

    def __call__(self, frame, event, argument):
        if frame.f_globals["__name__"] == "_weakrefset":  # Python ignores an exception in a finalizer
            return None
        frame.f_trace_opcodes = True
        self.left -= event == "opcode"
        if self.left < 0:
            raise KeyboardInterrupt
        return self


def is_interrupted(loop, call, instructions):
    previous = sys.gettrace()
    gc.disable()  # so that no finalizer of another test is interrupted
    sys.settrace(Interrupter(instructions))
    try:
        loop.run(call)
    except KeyboardInterrupt:
        return True
    finally:
        sys.settrace(previous)
        gc.enable()
    return False


async def other_tasks():
    for _ in range(5):  # a cancellation takes several rounds of the loop
        await asyncio.sleep(0)
    return asyncio.all_tasks() - {asyncio.current_task()}


@pytest.fixture
def loop():
    started = background._Background()
    yield started
    if not started._has_ended:
        started.end()
    started._thread.join(10)
    started._loop.close()


def test_interrupt_at_any_instruction_leaves_no_call_running(loop, monkeypatch):
    monkeypatch.setattr(background, "_SIGNAL_CHECK_S", 0.001)
    for instructions in range(300):  # enough to start the call, and to wake several times
        assert is_interrupted(loop, asyncio.sleep(60), instructions)
        assert set() == asyncio.run_coroutine_threadsafe(other_tasks(), loop._loop).result(10), instructions


def test_interrupt_of_a_call_that_ends_leaves_the_loop_usable(loop):
    for instructions in itertools.count():
        if not is_interrupted(loop, asyncio.sleep(0), instructions):
            break
        assert set() == asyncio.run_coroutine_threadsafe(other_tasks(), loop._loop).result(10), instructions
    assert instructions > 0


def test_call_that_the_exit_cancels_raises_an_ordinary_exception(loop, monkeypatch):
    monkeypatch.setattr(background, "_END_TIMEOUT_S", 0.25)
    has_started = threading.Event()

    async def wait():
        has_started.set()
        await asyncio.sleep(60)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        caller = pool.submit(loop.run, wait())
        has_started.wait()
        loop.end()
        assert isinstance(caller.exception(10), concurrent.futures.CancelledError)
