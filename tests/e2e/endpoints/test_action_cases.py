"""The compatibility kit's Action cases, as a client sees them through a node.

A gRPC stream ends at its first failure, so the cases do not check anything after a failure.
"""

from __future__ import annotations

from typing import Any

import grpc
import pytest
from aiohttp import ClientSession

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.action_model import PROTOS, Request, Response
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted

SERVICE = "/cloudstate.tck.model.action.ActionTckModel"
Step = dict[str, dict[str, Any]]


def reply(message: str) -> Step:
    return {"reply": {"message": message}}


def forward(name: str) -> Step:
    return {"forward": {"id": name}}


def fail(message: str) -> Step:
    return {"fail": {"message": message}}


def effects(*names: str) -> list[Step]:
    return [{"effect": {"id": name, "synchronous": name == "b"}} for name in names]


def request(*groups: list[Step]) -> Request:
    return Request(groups=[{"steps": steps} for steps in groups])


class Kit:
    """Calls the model's actors, and reads which calls `ActionTwo` has served."""

    def __init__(self, channel: Any, client: Client) -> None:
        self._client = client
        codec = {"request_serializer": Request.SerializeToString, "response_deserializer": Response.FromString}
        self.unary = channel.unary_unary(f"{SERVICE}/ProcessUnary", **codec)
        self.streamed_in = channel.stream_unary(f"{SERVICE}/ProcessStreamedIn", **codec)
        self.streamed_out = channel.unary_stream(f"{SERVICE}/ProcessStreamedOut", **codec)
        self.streamed = channel.stream_stream(f"{SERVICE}/ProcessStreamed", **codec)
        self._served: list[str] = []

    async def serves(self, *names: str) -> bool:
        """Returns whether these calls get served, in any order. Polls, because effects are one-way calls."""

        async def have_come() -> bool:
            self._served += await self._client.invoke("tck", "ActionTwo", "served_since")
            return len(self._served) >= len(names)

        assert await eventually(have_come)
        served, self._served = self._served, []
        return sorted(names) == sorted(served)


@pytest.fixture
async def node(nodes: Nodes) -> LocalNode:
    made = await nodes.start(
        "a", "--protos", str(PROTOS), "--system", "tck", "--actors", "tests.e2e.action_model:system"
    )
    assert await eventually(lambda: hosted([made]))
    return made


async def test_replies_forwards_effects_and_failures_reach_the_caller(node: LocalNode) -> None:
    async with grpc.aio.insecure_channel(node.grpc) as channel, Client(node.grpc) as client:
        kit = Kit(channel, client)
        await _check_unary(kit)
        await _check_streamed_in(kit)
        await _check_streamed_out(kit)
        await _check_streamed(kit)
    async with ClientSession(f"http://{node.http}") as session:
        for steps, status, word in (([reply("foo")], 200, "foo"), ([fail("boom")], 500, "boom")):
            async with session.post("/tck/model/action/unary", json={"groups": [{"steps": steps}]}) as answer:
                assert (status, word) == (answer.status, (await answer.json())["message"])


async def _check_unary(kit: Kit) -> None:
    for names in ((), ("a",), ("b",), ("a", "b", "c")):
        assert "one" == (await kit.unary(request([reply("one"), *effects(*names)]))).message
        assert await kit.serves(*names)
        assert Response() == await kit.unary(request(effects(*names)))
        assert await kit.serves(*names)
        assert Response() == await kit.unary(request([forward("two"), *effects(*names)]))
        assert await kit.serves("two", *names)
        await _fails(kit.unary(request([fail("three"), *effects(*names)])), "three")
        assert await kit.serves(*names)


async def _check_streamed_in(kit: Kit) -> None:
    more = [request(effects("b")), request(effects("c", "d"))]
    assert "one" == (await kit.streamed_in(iter([request([reply("one")])]))).message
    assert "two" == (await kit.streamed_in(iter([request([reply("two"), *effects("a")]), *more]))).message
    assert await kit.serves("a", "b", "c", "d")
    assert Response() == await kit.streamed_in(iter([request([])]))
    assert Response() == await kit.streamed_in(iter([request(effects("a")), *more]))
    assert await kit.serves("a", "b", "c", "d")
    assert Response() == await kit.streamed_in(iter([request([forward("one"), *effects("a")]), *more]))
    assert await kit.serves("one", "a", "b", "c", "d")
    await _fails(kit.streamed_in(iter([request([fail("three"), *effects("a")]), *more])), "three")
    assert await kit.serves("a", "b", "c", "d")


async def _check_streamed_out(kit: Kit) -> None:
    groups = [[reply("one")], [reply("two"), *effects("a")], effects("b"), [reply("three"), *effects("c", "d")]]
    assert ["one", "two", "three"] == [each.message async for each in kit.streamed_out(request(*groups))]
    assert await kit.serves("a", "b", "c", "d")
    assert [] == [each async for each in kit.streamed_out(request([], effects("a")))]
    assert await kit.serves("a")
    await _fails(_last(kit.streamed_out(request([reply("one")], [fail("two"), *effects("a", "b")]))), "two")
    assert await kit.serves("a", "b")


async def _check_streamed(kit: Kit) -> None:
    call = kit.streamed()
    for name in "XYZ":
        await call.write(request([reply(name)]))
        assert name == (await call.read()).message
    await call.write(request(effects("a")))
    await call.write(request([reply("five")], [reply("six"), *effects("b")]))
    assert ["five", "six"] == [(await call.read()).message for _ in range(2)]
    await call.done_writing()
    assert grpc.aio.EOF is await call.read()
    assert await kit.serves("a", "b")
    await _fails(_last(kit.streamed(iter([request([fail("seven"), *effects("a")])]))), "seven")
    assert await kit.serves("a")


async def _last(call: Any) -> None:
    async for _ in call:
        pass


async def _fails(call: Any, word: str) -> None:
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await call
    assert word == raised.value.details()
