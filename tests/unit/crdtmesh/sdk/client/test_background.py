"""Ctrl-C at any moment of a blocking call cancels the call, and leaves the background loop usable."""

import asyncio
import concurrent.futures
import gc
import itertools
import sys
import threading
from unittest import mock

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
    """Makes the call in a new thread, because an exception from a trace function can leave `sys.exc_info` set."""

    def run():
        sys.settrace(Interrupter(instructions))
        try:
            loop.run(call)
        finally:
            sys.settrace(None)

    gc.disable()  # so that no finalizer of another test is interrupted
    try:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            error = pool.submit(run).exception()
    finally:
        gc.enable()
    assert error is None or isinstance(error, KeyboardInterrupt)
    return error is not None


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


@pytest.mark.slow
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


def test_call_that_is_interrupted_at_once_still_begins(loop, monkeypatch):
    steps, may_continue = [], threading.Event()

    async def release():
        steps.append("begun")
        await asyncio.sleep(60)

    monkeypatch.setattr(background._Call, "wait", mock.Mock(side_effect=KeyboardInterrupt))
    loop._loop.call_soon_threadsafe(may_continue.wait)
    with pytest.raises(KeyboardInterrupt):
        loop.run(release())
    may_continue.set()
    assert set() == asyncio.run_coroutine_threadsafe(other_tasks(), loop._loop).result(10)
    assert ["begun"] == steps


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
