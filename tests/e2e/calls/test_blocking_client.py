"""The blocking client makes calls in the calling thread, with the results and errors of its background loop."""

import asyncio
import contextlib
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

from crdtmesh.sdk import Session, sync
from crdtmesh.sdk.client import blocking_stream
from crdtmesh.sdk.errors import CallError, CallTimeout, ConnectionLost, InvalidOperation
from crdtmesh.sdk.sync import Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted

INTERRUPTED = """
import asyncio, os, signal, sys, time, uvloop
from crdtmesh.sdk import NotConnected
from crdtmesh.sdk.sync import Client

asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())
client = Client(sys.argv[1])
client.members()
time.sleep(2)
client.invoke("test", "echo", "echo", "the idle time does not count", timeout=1.9)
for _ in range(100):
    client.invoke("test", "echo", "echo", "warm")
if not os.fork():
    try:
        client.invoke("test", "echo", "echo", "child")
    except NotConnected:
        print("refused", flush=True)
    os._exit(0)
os.wait()
signal.signal(signal.SIGALRM, signal.default_int_handler)
signal.setitimer(signal.ITIMER_REAL, 0.2)
try:
    client.invoke("test", "echo", "wait", 5)
except KeyboardInterrupt:
    print(client.invoke("test", "echo", "echo", "next"))
"""


@contextlib.contextmanager
def background_calls():
    spy = mock.Mock(wraps=sync.run_in_background)
    with (
        mock.patch.object(blocking_stream, "run_in_background", spy),
        mock.patch.object(sync, "run_in_background", spy),
    ):
        yield spy


def warm_up(client):
    """Makes calls until none of them needs the background loop."""
    for _ in range(1_000):
        with background_calls() as spy:
            client.counter("test", "warm").get()
            client.invoke("test", "echo", "echo", "warm")
            client.send("test", "echo", "echo", "warm")
            client.publish("test", "warm")
        if not spy.called:
            return
    pytest.fail("calls still cross to the background loop")


def check_results_and_errors(client):
    large = "x" * 900_000
    client.register("test", "large").set(large)
    with background_calls() as spy:
        assert large == client.register("test", "large").get()
        assert ["large"] == [entry.key for entry in client.state.list("test", "lar")]
        assert "a" == client.invoke("test", "echo", "echo", "a", timeout=float("inf"))
        with pytest.raises(CallError, match="sold out"):
            client.invoke("test", "echo", "fail", "sold out")
        with pytest.raises(InvalidOperation):
            client.counter("test", "up", kind="GCounter").decrement(1)
    assert not spy.called


def check_threads(client):
    session = Session()

    def work(number):
        for count in range(1, 21):
            assert number * count == client.counter("test", f"n{number}", session=session).increment(number)
            assert str(number) == client.invoke("test", "echo", "echo", str(number))
        with client.lock("test", "door"):
            turns = client.register("test", "turns")
            turns.set((turns.get() or 0) + 1)

    with ThreadPoolExecutor(12) as threads:
        list(threads.map(work, range(1, 13)))
    assert 12 == client.register("test", "turns", session=session).get()


def check_timeouts(client, node):
    node.signal(signal.SIGSTOP)
    with pytest.raises(CallTimeout) as caught:
        client.counter("test", "late", timeout=0.2).increment(7)
    with pytest.raises(CallTimeout):
        client.invoke("test", "echo", "echo", "late", timeout=0.2)
    node.signal(signal.SIGCONT)
    assert "unknown" == caught.value.outcome
    assert 1 == client.counter("test", "next").increment(1)
    assert "next" == client.invoke("test", "echo", "echo", "next")


def check_close(client):
    warm_up(client)
    with ThreadPoolExecutor(1) as threads:
        call = threads.submit(client.invoke, "test", "echo", "wait", 60, timeout=60)
        time.sleep(0.5)
        client.close()
        with pytest.raises(ConnectionLost, match="closed"):
            call.result(timeout=20)


async def test_calls_work_with_threads_timeouts_signals_and_forks(nodes: Nodes) -> None:
    node = await nodes.start("a", actors=True)
    assert await eventually(lambda: hosted([node]))
    command = (sys.executable, "-W", "ignore::DeprecationWarning", "-c", INTERRUPTED, node.grpc)
    pipe = asyncio.subprocess.PIPE
    program = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=pipe)
    assert (b"refused\nnext\n", b"") == await program.communicate()
    with Client(node.grpc) as client:
        warm_up(client)
        check_results_and_errors(client)
        check_threads(client)
        check_timeouts(client, node)
        check_close(client)


async def test_client_leaves_a_silent_node_and_a_node_that_shuts_down(nodes: Nodes) -> None:
    # The nodes are not linked, so a counter shows where each update was applied.
    a, b = await asyncio.gather(nodes.start("a", actors=True), nodes.start("b", actors=True))
    assert await eventually(lambda: hosted([a]))
    assert await eventually(lambda: hosted([b]))
    with Client(a.grpc, b.grpc, timeout=60) as client:
        warm_up(client)
        client.invoke("test", "echo", "wait", 2.5)
        assert a.grpc == client.address, "a slow handler is not silence"

        a.signal(signal.SIGSTOP)
        assert 0 == client.counter("test", "sold").get(), "a read is repeated"
        assert b.grpc == client.address
        a.signal(signal.SIGCONT)

        warm_up(client)
        slow = asyncio.create_task(asyncio.to_thread(client.invoke, "test", "echo", "wait", 1))
        stopping = asyncio.create_task(b.stop())
        while client.address != a.grpc:
            await asyncio.to_thread(client.counter("test", "sold").increment, 1)
        await slow
        assert 0 == await stopping
