"""What an application sees of time, entropy and threads, what is refused, and what a run leaves behind."""

import asyncio
import contextlib
import gc
import logging
import math
import os
import queue
import random
import secrets
import signal
import socket
import sys
import threading
import time
import types
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import UTC, datetime
from time import monotonic

import httpx
import pytest
from fastapi import FastAPI
from fastapi.responses import StreamingResponse

from benchmarks.mistakes import unknown_as_failed
from crdtmesh.sdk import Client, sync
from crdtmesh.testing.cluster import skipping, watchdog
from crdtmesh.testing.cluster.errors import Endless, NotSimulated
from crdtmesh.testing.cluster.runs import play, simulating
from tests.unit.crdtmesh.testing.cluster.scenarios import Log, passes, running, system, work, work_as_job

pytestmark = pytest.mark.slow


@dataclass
class Stamp:
    wall_s: float = field(default_factory=time.time)
    monotonic_s: float = field(default_factory=time.monotonic)


def by_default(clock=time.monotonic, *, named=time.perf_counter) -> list[float]:
    return [clock(), named()]


def test_handler_sees_virtual_clocks_through_every_kind_of_reference() -> None:
    def clocks(ctx) -> list[list[float]]:
        wall = [time.time(), Stamp().wall_s, datetime.now(UTC).timestamp(), ctx.now.timestamp()]
        return [wall, [time.monotonic(), monotonic(), Stamp().monotonic_s, *by_default()]]

    async def test(cluster) -> None:
        await cluster.advance("2h")
        wall, monotonics = await work(cluster)
        assert pytest.approx([cluster.now.timestamp()] * 4, abs=0.1) == wall
        assert pytest.approx([asyncio.get_running_loop().time()] * 5, abs=0.1) == monotonics
        assert (2030, 1, 1, 2) == cluster.now.timetuple()[:4]

    passes(test, running(clocks))


@pytest.mark.long
def test_entropy_follows_the_seed() -> None:
    def draw(ctx) -> list[object]:
        return [random.random(), random.Random().random(), uuid.uuid4().hex, secrets.token_hex(4), os.urandom(4).hex()]

    drawn = []

    async def test(cluster) -> None:
        drawn.append(await work(cluster))

    for seed in (0, 0, 1):
        passes(test, running(draw), seed=seed)

    assert drawn[0] == drawn[1]
    assert not set(drawn[0]) & set(drawn[2])


def test_threads_wait_in_virtual_time() -> None:
    def job(ctx) -> float:
        began_s = monotonic()
        ctx.shutdown.wait(600)
        ctx.blocking_client.counter("app", "jobs").increment(1)
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(time.sleep, [100, 100, 100]))
        return monotonic() - began_s

    async def test(cluster) -> None:
        submitted = await cluster.client().submit("app", "worker", "work")
        await asyncio.to_thread(time.sleep, 900)
        assert pytest.approx(800, abs=1) == await submitted.result()

    passes(test, running(job))


def test_web_framework_runs_with_its_threads_and_task_groups() -> None:
    app = FastAPI()

    @app.get("/slow")
    def slow() -> StreamingResponse:
        time.sleep(60)
        return StreamingResponse(iter([str(round(time.monotonic()))]))

    async def test(cluster) -> None:
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://app") as http:
            assert pytest.approx(monotonic() + 60, abs=1) == int((await http.get("/slow")).text)
        await cluster.advance("1h")

    passes(test)


def test_calls_of_a_concurrent_actor_overlap() -> None:
    async def test(cluster) -> None:
        began_s = monotonic()
        await asyncio.gather(*(work(cluster) for _ in range(4)))
        assert pytest.approx(3, abs=0.2) == monotonic() - began_s

    passes(test, running(lambda ctx: time.sleep(3), concurrent=True))


def test_sleep_on_the_event_loop_takes_virtual_time() -> None:
    def poll(ctx) -> None:
        until_s = monotonic() + 2
        while monotonic() < until_s:
            time.sleep(0.5)

    async def test(cluster) -> None:
        began_s = monotonic()
        await work(cluster)
        assert pytest.approx(2, abs=0.2) == monotonic() - began_s

    passes(test, running(poll))


def test_time_passes_for_a_loop_that_only_yields() -> None:
    async def test(cluster) -> None:
        task = asyncio.create_task(asyncio.sleep(1))
        while not task.done():  # noqa: ASYNC110 - this is what the test is about
            await asyncio.sleep(0)

    passes(test)


def test_timer_never_fires_before_its_time_by_rounding() -> None:
    async def test(cluster) -> None:
        loop = asyncio.get_running_loop()
        for _ in range(300):
            due = math.nextafter(round(loop.time() + 0.001, 9), math.inf)
            fired = loop.create_future()
            timer = loop.call_at(due, lambda future: future.set_result(loop.time()), fired)
            assert await fired > timer.when()

    passes(test)


def test_dropped_asynchronous_generator_is_closed_on_its_loop() -> None:
    closed = []

    async def items():
        try:
            yield 1
        finally:
            await asyncio.sleep(1)
            closed.append(True)

    async def test(cluster) -> None:
        async for _ in items():
            break
        await asyncio.sleep(2)
        assert closed

    passes(test)


def test_other_threads_keep_the_real_monotonic_clock() -> None:
    asked, answers = threading.Lock(), queue.SimpleQueue()
    asked.acquire()
    thread = threading.Thread(target=lambda: asked.acquire() and answers.put(time.monotonic()))
    thread.start()

    async def test(cluster) -> None:
        asked.release()
        readings.append(answers.get())  # the queue of C blocks in real time

    readings = [time.monotonic()]
    passes(test)
    readings.append(time.monotonic())
    thread.join()

    assert sorted(readings) == readings


async def connect_on_the_loop(address) -> None:
    await asyncio.open_connection(*address)


async def connect_and_ignore_the_error(address) -> None:
    with contextlib.suppress(BaseException), socket.socket() as client:
        client.connect(address)


async def connect_in_a_thread(address) -> None:
    await asyncio.to_thread(socket.create_connection, address)


async def connect_a_client(address) -> None:
    await Client(f"127.0.0.2:{address[1]}").status()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "connect", [connect_on_the_loop, connect_and_ignore_the_error, connect_in_a_thread, connect_a_client]
)
def test_real_connection_fails_the_run_and_is_not_made(connect) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        address = server.getsockname()

        error = play(lambda cluster: connect(address), [], 0, count=1).error

        assert isinstance(error, NotSimulated)
        assert str(address[1]) in str(error)
        with pytest.raises(BlockingIOError):
            server.accept()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("handler", "call", "message"),
    [
        (lambda ctx: threading.Event().wait(), work, "blocks the event loop"),
        (lambda ctx: sync.Client("unix:node").status(), work_as_job, "ctx.blocking_client"),
    ],
)
def test_wait_that_could_never_end_is_refused_at_once(handler, call, message: str) -> None:
    error = play(call, [running(handler)], 0, count=1).error

    assert isinstance(error, NotSimulated)
    assert message in str(error)


def spin(ctx) -> None:
    while True:
        pass


LOCK = threading.Lock()


def sleep_with_a_lock(ctx) -> None:
    with LOCK:
        time.sleep(1)


def lock_twice(ctx) -> None:
    lock = threading.Lock()
    with lock, lock:
        pass


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("handler", "is_threaded"), [(sleep_with_a_lock, True), (spin, True), (lock_twice, False)])
def test_blocked_handler_fails_the_run_with_its_name(handler, is_threaded: bool, monkeypatch) -> None:
    def block(ctx) -> None:
        monkeypatch.setattr(watchdog, "BLOCKED_S", 1.0)  # only now, because a slow machine may need longer to start
        handler(ctx)

    async def test(cluster) -> None:
        await asyncio.gather(work(cluster), work(cluster))

    threads = threading.enumerate()

    error = play(test, [running(block, concurrent=is_threaded)], 0, count=1).error

    assert isinstance(error, NotSimulated)
    assert handler.__name__ in str(error)
    assert set(threading.enumerate()) <= set(threads)


def test_timer_that_prevents_skipping_fails_the_run_with_its_name(monkeypatch) -> None:
    monkeypatch.setattr(skipping, "STRETCH_S_MAX", 20)

    async def poll_the_mailbox() -> None:
        while True:  # noqa: ASYNC110 - this is what the test is about
            await asyncio.sleep(1)

    def poll_in_a_thread(ctx) -> None:
        while True:
            time.sleep(1)

    async def test(cluster) -> None:
        cluster.run("poller", poll_the_mailbox, on="n1")
        await cluster.client().submit("app", "worker", "work")
        await cluster.advance("1d")

    error = play(test, [running(poll_in_a_thread)], 0, count=1).error

    assert isinstance(error, Endless)
    assert "poll_in_a_thread" in str(error)
    assert "poller has a timer in" in str(error)
    assert "poll_the_mailbox" in str(error)


def test_wait_for_something_that_never_happens_fails_the_run() -> None:
    async def wait_in_vain(cluster) -> None:
        await cluster.client().actor(Log, "log").add("a")
        await asyncio.Event().wait()

    error = play(wait_in_vain, [system], 0, count=1).error

    assert isinstance(error, Endless)
    assert "wait_in_vain" in str(error)
    assert "nothing is left" in str(error)


def interpreter_state() -> dict[str, object]:
    return {
        "functions": (time.monotonic, time.sleep, monotonic, os.urandom, queue.SimpleQueue, socket.getaddrinfo),
        "defaults": (by_default.__defaults__, dict(by_default.__kwdefaults__)),
        "classes": [dict(vars(each)) for each in (threading.Thread, threading.Condition, random.Random, socket.socket)],
        "year": datetime.now(UTC).year,
        "random": random.getstate(),
        "collector": gc.isenabled(),
        "hooks": (sys.get_asyncgen_hooks(), signal.getsignal(signal.SIGURG), asyncio._get_running_loop()),
        "logging": (list(logging.getLogger("crdtmesh").handlers), logging.getLogger("crdtmesh").propagate),
    }


def product_threads() -> set[threading.Thread]:
    return {thread for thread in threading.enumerate() if thread.name.startswith("crdtmesh")}


def interrupt() -> None:
    signal.raise_signal(signal.SIGINT)


def interrupt_from_a_thread() -> None:
    signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)


def test_clock_in_a_default_argument_is_replaced_whenever_the_heap_is_frozen() -> None:
    functions = []
    for freezes in (True, False, True):
        functions.append(lambda clock=time.monotonic: clock)
        if freezes:
            gc.freeze()
        with simulating():
            assert {time.monotonic} == {function() for function in functions}
        assert {time.monotonic} == {function() for function in functions}


@pytest.mark.long
def test_memory_does_not_grow_with_the_number_of_seeds() -> None:
    application = unknown_as_failed(is_cured=True)
    with simulating():
        play(application.test, application.systems, 0)
        objects = len(gc.get_objects())
        for seed in (1, 2):
            play(application.test, application.systems, seed)
        assert len(gc.get_objects()) < objects + 1000  # a cluster has about 17,000


@pytest.mark.sampled(2)
@pytest.mark.parametrize("ending", ["passed", "failed", "ctrl-c", "ctrl-c in a thread"])
def test_run_leaves_nothing_behind(ending: str) -> None:
    late = types.ModuleType("late")

    async def test(cluster) -> None:
        late.monotonic = time.monotonic  # as `from time import monotonic` does in a module that is imported now
        await cluster.client().submit("app", "worker", "work")
        await asyncio.sleep(1)
        assert ending != "failed"
        if ending == "ctrl-c":
            interrupt()
        if ending == "ctrl-c in a thread":
            await asyncio.to_thread(interrupt_from_a_thread)

    before = interpreter_state()
    threads = product_threads()

    with pytest.raises(KeyboardInterrupt) if "ctrl-c" in ending else contextlib.nullcontext():
        play(test, [running(lambda ctx: time.sleep(3_600))], 0, count=1)

    assert before == interpreter_state()
    assert set() == product_threads() - threads  # idle threads of earlier tests may have ended
    assert late.monotonic is time.monotonic
    assert not os.path.exists("/nonexistent/crdtmesh")
