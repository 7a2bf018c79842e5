"""Jobs in a host process: cancellation, child processes, the GIL, and shutdown. The node is played by the test."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
from pathlib import Path

import psutil
import pytest

from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from tests.waits import HANG_S

MODULE = """
import asyncio, concurrent.futures, ctypes, multiprocessing, os, pathlib, signal, subprocess, time
from crdtmesh.sdk import Context, Retry, System, action

system = System("s")

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)

@system.actor("a")
class A:
    @action
    def ping(self, ctx: Context) -> bool:
        return ctx.is_shutting_down

    @action(limit=1)
    def work(self, ctx: Context) -> bool:
        with open("log", "a", buffering=1) as log:
            log.write("begin\\n")
            wait_for("go")
            log.write("end\\n")
        return ctx.is_shutting_down

    @action
    def fail(self, ctx: Context) -> None:
        next(iter(()))

    @action
    def fork(self, ctx: Context) -> list:
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(40,))
        child.start()
        child.terminate()
        child.join()
        with concurrent.futures.ProcessPoolExecutor(1) as pool, multiprocessing.Pool(1) as other:
            return [child.exitcode, pool.submit(abs, -2).result(), other.apply(abs, (-3,))]

    @action
    def spawn(self, ctx: Context) -> list:
        fork = multiprocessing.get_context("fork").Process(target=time.sleep, args=(60,))
        fork.start()
        detached = subprocess.Popen(["sleep", "60"], start_new_session=True)
        stubborn = subprocess.Popen(["sh", "-c", "trap '' TERM; echo; exec sleep 60"], stdout=subprocess.PIPE)
        stubborn.stdout.readline()
        return [fork.pid, detached.pid, stubborn.pid]

    @action
    def hold_gil(self, ctx: Context) -> None:
        ctypes.PyDLL(None).sleep(3)

    @action
    def block(self, ctx: Context) -> None:
        time.sleep(60)

    @action(retry=Retry(attempts=3))
    def retried(self, ctx: Context, required: int) -> None: ...

    @action
    def unretried(self, ctx: Context, required: int) -> None: ...
"""

ACTIONS = ["ping", "work", "fail", "fork", "spawn", "hold_gil", "block", "retried", "unretried"]


class Hosted:
    def __init__(self, node, folder: Path) -> None:
        self.node, self.folder = node, folder
        self.process = self.stream = None

    async def start(self, *arguments):
        (self.folder / "job_actors.py").write_text(MODULE)
        command = sys.executable, "-m", "crdtmesh.sdk.host", "job_actors:system", "--endpoint", self.node.address
        self.process = await asyncio.create_subprocess_exec(*command, *arguments, cwd=self.folder)
        await self.accept()

    async def accept(self):
        self.stream, _ = await self.node.accept_host()
        actions = [pb.Binding(handle=number, action=name) for number, name in enumerate(ACTIONS, 1)]
        actor = pb.Binding(handle=1, actor=actor_pb2.ActorId(system="s", name="a"))
        await self.stream.send(pb.TurnBatch(bindings=[actor, *actions]))

    async def send(self, turn, action, *, is_job=True):
        extras = [pb.TurnExtra(turn=turn, metadata={"crdtmesh.job": str(turn)})] if is_job else []
        await self.stream.send(pb.TurnBatch(turn=[turn], actor=[1], action=[ACTIONS.index(action) + 1], extras=extras))

    async def result(self):
        batch = await self.stream.next()
        assert not batch.failures
        return payloads.decode(payloads.JSON_TYPE_URL, batch.payload[0]) if batch.payload else None

    async def ping(self):
        """Also shows that the host has handled all earlier messages, and has answered none of them."""
        await self.send(99, "ping", is_job=False)
        return await self.result()

    def log(self):
        return (self.folder / "log").read_text().split()


@pytest.fixture
async def host(node, tmp_path):
    hosted = Hosted(node, tmp_path)
    yield hosted
    with contextlib.suppress(ProcessLookupError):
        hosted.process.kill()
    await hosted.process.wait()
    hosted.stream.close()


@pytest.mark.slow
async def test_cancelled_job_is_answered_only_when_its_thread_has_ended(host):
    await host.start()
    await host.send(1, "work")
    await host.ping()
    await host.stream.send(pb.TurnBatch(cancelled=[1]))
    assert [False, False] == [await host.ping(), await host.ping()]
    (host.folder / "go").touch()
    assert [1] == [failure.turn for failure in (await host.stream.next()).failures]
    assert ["begin", "end"] == host.log()


@pytest.mark.slow
async def test_thread_left_from_an_earlier_stream_counts_toward_the_limit(host):
    await host.start()
    await host.send(1, "work")
    await host.ping()
    host.stream.close()
    await host.accept()
    await host.send(1, "work")
    await host.ping()
    await asyncio.sleep(0.1)
    (host.folder / "go").touch()
    await host.result()
    assert ["begin", "end", "begin", "end"] == host.log()


@pytest.mark.slow
async def test_failed_job_reports_the_traceback_of_its_handler(host):
    await host.start()
    await host.send(1, "fail")
    (failure,) = (await host.stream.next()).failures
    assert "StopIteration" in failure.message
    assert "in fail\n    next(iter(()))" in failure.traceback
    assert "job_turns.py" not in failure.traceback


@pytest.mark.slow
async def test_invalid_argument_is_reported_as_unreadable_with_and_without_a_retry_policy(host):
    await host.start()
    for turn, action in enumerate(("retried", "unretried"), 1):
        await host.send(turn, action)
        (failure,) = (await host.stream.next()).failures
        assert failure.is_unreadable


@pytest.mark.slow
async def test_terminating_a_fork_ends_the_fork_and_not_the_host(host):
    await host.start()
    await host.send(1, "fork")
    assert [-signal.SIGTERM, 2, 3] == await host.result()
    assert False is await host.ping()


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
async def test_children_end_with_their_host(host, number):
    await host.start()
    await host.send(1, "spawn")
    children = [psutil.Process(pid) for pid in await host.result()]
    host.process.send_signal(number)
    if number == signal.SIGTERM:
        while await host.stream.next() is not None:
            pass
        host.stream.close()
    await host.process.wait()
    for child in children:
        with contextlib.suppress(psutil.NoSuchProcess):
            async with asyncio.timeout(HANG_S):
                while child.status() != psutil.STATUS_ZOMBIE:  # noqa: ASYNC110
                    await asyncio.sleep(0.02)


@pytest.mark.slow
async def test_job_may_hold_the_gil_but_a_handler_may_not_block_the_loop_beside_a_job(host):
    await host.start("--blocked-timeout", "2")
    await host.send(1, "hold_gil")
    assert [1] == (await host.stream.next()).turn
    await host.send(2, "work")
    await host.send(3, "block", is_job=False)
    assert 1 == await host.process.wait()


@pytest.mark.slow
async def test_signalled_host_serves_calls_until_its_job_is_answered_and_leaves_after_that(host):
    await host.start("--drain-timeout", "60")
    await host.send(1, "work")
    await host.ping()
    host.process.terminate()
    assert (await host.stream.next()).finishing
    assert True is await host.ping()
    (host.folder / "go").touch()
    assert True is await host.result()
    assert (await host.stream.next()).leaving


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize(("drain", "signals"), [("0.2", 1), ("60", 2)])
async def test_job_that_ignores_the_shutdown_is_returned_after_the_timeout_or_a_second_signal(host, drain, signals):
    await host.start("--drain-timeout", drain)
    await host.send(1, "work")
    await host.ping()
    host.process.terminate()
    assert (await host.stream.next()).finishing
    if signals == 2:
        await asyncio.sleep(0.6)
        host.process.terminate()
    assert (await host.stream.next()).leaving
    assert 0 == await host.process.wait()


@pytest.mark.slow
async def test_handlers_see_the_shutdown_of_their_node(host):
    await host.start()
    await host.stream.send(pb.TurnBatch(shutting_down=True))
    assert True is await host.ping()
