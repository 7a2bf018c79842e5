"""The synchronous client works from any thread, and behaves like the asyncio client."""

from __future__ import annotations

import asyncio
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any
from unittest.mock import AsyncMock

import pytest

from crdtmesh.sdk.errors import HandlerError, NotConnected
from crdtmesh.sdk.sync import Client
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2
from tests.unit.crdtmesh.sdk.client_streams import Names, reply

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node


async def test_calls_block_until_their_answer_or_failure(node: Node) -> None:
    def script() -> list[Any]:
        with Client(node.address, timeout=5) as client:
            answer = client.invoke("shops", "list", "add", "milk")
            with pytest.raises(HandlerError, match="no"):
                client.actor("shops", "list").add(item="bread")
            client.send("shops", "list", "add", "eggs", at=datetime.fromtimestamp(2_000_000_000, UTC))
            client.spawn("shops", "mary", parent="cart")
            return [answer]

    running = asyncio.create_task(asyncio.to_thread(script))
    stream = await node.stream()
    names = Names()
    (first,) = names.calls(await stream.next())
    assert ("shops", "list", "add", "milk") == first[1:]
    await reply(stream, (first[0], ["milk"]))
    (second,) = names.calls(await stream.next())
    failure = pb.CallFailure(id=second[0], code=values_pb2.HANDLER_ERROR, outcome=values_pb2.NOT_APPLIED, message="no")
    await stream.send(pb.ReplyBatch(failures=[failure]))
    assert [["milk"]] == await running
    assert [2_000_000_000_000, "mary"] == [node.unary[0].scheduled_to, node.unary[1].actors[0].name]


def test_client_opens_at_its_first_call_and_cannot_be_reopened() -> None:
    client = Client("127.0.0.1:1", timeout=0.1)
    with pytest.raises(NotConnected, match="no node answer"):
        client.members()
    with client, pytest.raises(NotConnected, match="no node answer"):
        client.members()
    with pytest.raises(NotConnected, match="was closed"):
        client.members()
    with pytest.raises(NotConnected, match="was closed"), client:
        pass
    client.close()


@pytest.mark.slow
async def test_sequential_clients_print_nothing(node: Node) -> None:
    script = """
import sys
from crdtmesh.sdk.sync import Client
for _ in range(3):
    with Client(sys.argv[1]) as client:
        client.spawn("shops", "mary", parent="cart")
Client(sys.argv[1]).spawn("shops", "joe", parent="cart")
"""
    command = (sys.executable, "-X", "dev", "-W", "ignore", "-c", script, node.address)
    process = await asyncio.create_subprocess_exec(*command, stderr=asyncio.subprocess.PIPE)
    _, errors = await process.communicate()
    assert (0, b"") == (process.returncode, errors)
    assert ["mary"] * 3 + ["joe"] == [request.actors[0].name for request in node.unary]


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("fork", ["os.fork()", "ctypes.PyDLL(None).fork()"], ids=["in Python", "in C, as uWSGI"])
async def test_process_forked_too_late_gets_an_error_at_once(node: Node, fork: str) -> None:
    script = f"""
import ctypes, os, sys, time
from crdtmesh.sdk.sync import Client
client = Client(sys.argv[1])
client.spawn("shops", "mary", parent="cart")
time.sleep(0.05)  # a fork in C inherits other threads' requests for the GIL, so let them finish
child = {fork}
if child:
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
for tried in (client, Client(sys.argv[1], timeout=60)):
    try:
        tried.spawn("shops", "joe", parent="cart")
    except ConnectionError as error:
        print(error)
    tried.close()
if "ctypes" in {fork!r}:
    sys.stdout.flush()
    os._exit(0)  # the interpreter would wait for its parent's threads
"""
    command = (sys.executable, "-W", "ignore", "-c", script, node.address)
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=pipe)
    async with asyncio.timeout(30):
        output, errors = await process.communicate()
    # Otherwise gRPC would print a warning about the fork, and crash some of the processes.
    assert (0, b"") == (process.returncode, errors)
    assert 2 == output.count(b"this process was forked")
    assert ["mary"] == [request.actors[0].name for request in node.unary]


ENDINGS = """
import asyncio, atexit, gc, os, signal, sys, threading

atexit.register(lambda: last())  # runs after the exit handler of the SDK
last = lambda: None

from crdtmesh.sdk.modes import stream
from crdtmesh.sdk.sync import Client

class Feeds(Client):
    @stream
    async def feed(self):
        try:
            yield 1
            os.kill(os.getpid(), signal.SIGINT)
            await asyncio.sleep(60)
        finally:
            await asyncio.sleep(0.05)  # as a named subscription sends its last acknowledgements
            os.write(1, b"closed\\n")
            is_closed.set()

is_closed = threading.Event()

def open_at_exit():
    global items
    items = Feeds(sys.argv[1]).feed()
    next(items)

def closed_after_its_client():
    with Feeds(sys.argv[1]) as client:
        items = client.feed()
        next(items)
    items.close()
    is_closed.wait()

def interrupted():
    try:
        for _ in Feeds(sys.argv[1]).feed():
            pass
    except KeyboardInterrupt:
        os.write(1, b"interrupted\\n")

def interrupted_in_another_thread():
    async def wait():
        await asyncio.sleep(0.1)
        signal.pthread_kill(threading.get_ident(), signal.SIGINT)
        await asyncio.sleep(60)
    try:
        Client(sys.argv[1]).run(wait())
    except KeyboardInterrupt:
        os.write(1, b"interrupted\\n")

def collected_in_the_background():
    async def collect():
        gc.collect()
    client = Feeds(sys.argv[1])
    cycle = [client.feed()]
    next(cycle[0])
    cycle.append(cycle)
    del cycle
    client.run(collect())
    is_closed.wait()

def used_by_exit_handlers():
    global last
    client = Client(sys.argv[1])
    atexit.register(lambda: print(client.delete("s", "a")))
    last = client.close
    client.delete("s", "a")

signal.signal(signal.SIGINT, signal.default_int_handler)
gc.disable()
globals()[sys.argv[2]]()
"""


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("open_at_exit", b"closed\n"),
        ("closed_after_its_client", b"closed\n"),
        ("interrupted", b"closed\ninterrupted\n"),
        ("interrupted_in_another_thread", b"interrupted\n"),
        ("collected_in_the_background", b"closed\n"),
        ("used_by_exit_handlers", b"[True]\n"),
    ],
)
async def test_program_ends_cleanly(node: Node, case: str, expected: bytes) -> None:
    pipe = asyncio.subprocess.PIPE
    command = (sys.executable, "-c", ENDINGS, node.address, case)
    process = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=pipe)
    try:
        async with asyncio.timeout(15):
            output, errors = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    assert (0, expected, b"") == (process.returncode, output, errors)


def test_forked_process_leaves_the_live_copy_of_a_closed_client_to_its_parent(monkeypatch: pytest.MonkeyPatch) -> None:
    # The feed's tasks belong to the parent's loop, so the child would wait for them forever.
    client = Client("unix:/nonexistent/never-opened.sock")
    entries = client.live("shops")
    entries._feed = feed = AsyncMock()
    client.close()
    monkeypatch.setattr("crdtmesh.sdk.sync.is_forked_after_connect", lambda: True)
    entries.__exit__()
    feed.close.assert_not_called()
