"""A stream that has ended leaves nothing in a node whose garbage collector is off, whatever its kind."""

import asyncio
import contextlib
import gc
import json
import os
import signal
from collections import Counter

import grpc
import pytest
from aiohttp import ClientSession
from google.protobuf.wrappers_pb2 import Int32Value, StringValue

from crdtmesh.sdk import Client, Context, PNCounter, System, action
from crdtmesh.sdk.host.host import Host
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc, shortcuts_pb2, shortcuts_pb2_grpc, state_pb2
from tests.e2e.census_node import CENSUS_VARIABLE
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted
from tests.e2e.endpoints.contract_streams_helpers import PROTO, method

STREAMS = 3

visitor = System("visitor")


@visitor.actor("till", state=PNCounter)
class Till:
    @action
    def add(self, ctx: Context[PNCounter]) -> int:
        ctx.state.increment()
        return ctx.state.value


class CensusNode(LocalNode):
    def __init__(self, folder):
        self.path = folder / "census.json"
        (folder / "protos").mkdir()
        (folder / "protos" / "tour.proto").write_text(PROTO)
        arguments = ("--discovery", "none", "--protos", str(folder / "protos"), "--system", "hello")
        arguments += ("--actors", "tests.e2e.streamed:system", "--origin-allow", "http://page.example")
        super().__init__(
            "a", folder, cluster="census", arguments=arguments, environment={CENSUS_VARIABLE: str(self.path)}
        )
        self._program = ("tests.e2e.census_node", "up")

    async def census(self):
        """Returns the objects that were in unreachable cycles, and the live objects."""
        self.path.unlink(missing_ok=True)
        os.kill(self.pid, signal.SIGUSR1)
        assert await eventually(lambda: asyncio.sleep(0, self.path.exists()))
        found = json.loads(self.path.read_text())
        return Counter(found["garbage"]), Counter(found["alive"])


@pytest.fixture(scope="module")
async def node(tmp_path_factory):
    made = CensusNode(tmp_path_factory.mktemp("census"))
    await made.start()
    try:
        assert await eventually(lambda: hosted([made]))
        yield made
    finally:
        await made.kill()


async def client_of_entries(node):
    async with Client(node.grpc) as client:
        for _ in range(3):
            await asyncio.gather(*(client.counter("hello", f"key {number}").get() for number in range(20)))


async def client_of_actors(node):
    async with Client(node.grpc) as client:
        for _ in range(3):
            await asyncio.gather(*(client.invoke("hello", "Counter", "Add", Int32Value()) for _ in range(20)))


async def lost_client_of_entries(node):
    get = state_pb2.GetStateRequest(key=state_pb2.StateKey(key="key", type="PNCounter"), without_token=True)
    head = shortcuts_pb2.Head(handle=1, method="/crdtmesh.v1.State/Get", request=get.SerializeToString())
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        call = shortcuts_pb2_grpc.MultiplexStub(channel).Unary()
        await call.read()
        await call.write(shortcuts_pb2.UnaryCalls(heads=[head], id=[1, 2], head=[1, 1]))
        await call.read()


async def lost_client_of_actors(node):
    bindings = [
        actors_pb2.Binding(handle=1, actor={"system": "hello", "name": "nobody"}),
        actors_pb2.Binding(handle=1, action="Add"),
    ]
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        call = actors_pb2_grpc.ActorsStub(channel).InvokeStream()
        await call.write(actors_pb2.CallBatch(bindings=bindings, id=[1], actor=[1], action=[1], timeout_ms=[1]))
        await call.read()


async def client_that_breaks_the_protocol(node):
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        call = actors_pb2_grpc.ActorsStub(channel).InvokeStream()
        await call.write(actors_pb2.CallBatch(id=[1], actor=[7]))
        assert grpc.StatusCode.INVALID_ARGUMENT == await call.code()


async def serve_one_turn(node, leave):
    host = Host(visitor, node.grpc)
    running = asyncio.create_task(host.run())
    await host.registered.wait()
    async with Client(node.grpc) as client:
        await client.invoke("visitor", "till", "add")
    await leave(host, running)
    with contextlib.suppress(asyncio.CancelledError):
        await running


async def host(node):
    await serve_one_turn(node, lambda host, _: asyncio.sleep(0, host.stop()))


async def lost_host(node):
    await serve_one_turn(node, lambda _, running: asyncio.sleep(0, running.cancel()))


async def refused_host(node):
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        call = actors_pb2_grpc.ActorHostStub(channel).Connect()
        await call.write(actors_pb2.HostBatch())
        await call.read()
        assert grpc.StatusCode.INVALID_ARGUMENT == await call.code()


async def first_of(items):
    async with contextlib.aclosing(items):
        return await anext(items)


async def watch(node):
    async with Client(node.grpc) as client:
        await first_of(client.watch("hello", "key"))


async def watch_of_answers(node):
    async with Client(node.grpc) as client:
        await first_of(client.answers("hello", "Counter", "Add", Int32Value()))


async def subscriber(node):
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        await (
            actors_pb2_grpc.ActorsStub(channel).Subscribe(actors_pb2.SubscribeRequest(topic="news")).initial_metadata()
        )


async def consumer(node):
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        call = actors_pb2_grpc.ActorsStub(channel).Consume()
        await call.write(actors_pb2.ConsumeBatch(topic="news", name="reader"))
        await call.initial_metadata()


async def contract_stream(node):
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        assert 1 == await method(channel, "unary_stream", "Clock/Wait")(StringValue(value=f"{node.path}.no")).read()


async def contract_stream_in_both_directions(node):
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        call = method(channel, "stream_stream", "Clock/Count")()
        await call.write(Int32Value(value=1))
        assert 0 == await call.read()


async def http_connection(node):
    async with ClientSession(f"http://{node.http}") as session, session.get("/health") as response:
        await response.read()


async def http_stream(node):
    never = f"{node.path}.no"
    async with ClientSession(f"http://{node.http}") as session, session.post("/wait", json=never) as response:
        assert 200 == response.status
        await response.content.readline()


async def editor(node):
    async with ClientSession(f"http://{node.http}") as session, session.ws_connect("/mesh/y/hello/notes") as socket:
        await socket.receive()


KINDS = [
    client_of_entries,
    client_of_actors,
    lost_client_of_entries,
    lost_client_of_actors,
    client_that_breaks_the_protocol,
    host,
    lost_host,
    refused_host,
    watch,
    watch_of_answers,
    subscriber,
    consumer,
    contract_stream,
    contract_stream_in_both_directions,
    http_connection,
    http_stream,
    editor,
]


def is_of_grpc_lookup(name):
    """gRPC makes a small cycle while it looks up a call's method. It is garbage at once, so it never gets old."""
    return name.endswith(("find_method_handler", "cython_function_or_method", "CallDetails", "_Metadatum", ".tuple"))


def of_streams(objects):
    """Selects the objects of the endpoints and of hosts. A watch stays in `replication`, so that it can be resumed."""
    owners = ("crdtmesh.edge.", "crdtmesh.wire.", "crdtmesh.engine.", "crdtmesh.runtime.model.objects.Host")
    return {name: count for name, count in objects.items() if name.startswith(owners)}


@pytest.mark.sampled(6)
@pytest.mark.parametrize("visit", KINDS)
async def test_ended_stream_leaves_nothing(node, visit):
    await visit(node)  # the first use of a kind fills caches
    _, before = await node.census()
    for _ in range(STREAMS):
        await visit(node)
    garbage, kept = Counter(), {}

    async def have_ended():
        nonlocal kept
        gc.collect()  # gRPC keeps a closed channel's connection until this process has freed its calls
        more, alive = await node.census()
        garbage.update(more)
        kept = of_streams(alive - before)
        return not kept

    assert await eventually(have_ended), kept
    assert {} == {name: count for name, count in garbage.items() if not is_of_grpc_lookup(name)}
