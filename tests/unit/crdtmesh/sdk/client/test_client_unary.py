"""Unary calls of a client: state, spawning, delayed calls."""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import grpc
import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import (
    CallError,
    InvalidRequest,
    MailboxFull,
    NodeDraining,
    NoHost,
    NotConnected,
)
from crdtmesh.sdk.transport.unary import STREAMED_FROM, UnaryCalls
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, state_pb2, state_pb2_grpc
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from tests.waits import HANG_S

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node


class Breaking(state_pb2_grpc.StateServicer):
    """A fake service whose first watch fails as if its connection was closed."""

    def __init__(self) -> None:
        self.tokens: list[str] = []

    async def Watch(self, request: Any, context: Any) -> None:  # noqa: N802
        self.tokens.append(request.resume_token)
        await context.write(state_pb2.WatchStateResponse(snapshot_complete=True, resume_token=str(len(self.tokens))))
        await context.abort(grpc.StatusCode.CANCELLED)


@dataclass
class Cart:
    items: list[str] = field(default_factory=list)


async def test_a_unary_call_fails_over_from_a_draining_node_unless_it_is_the_only_one(
    node: Node, second_node: Node
) -> None:
    node.refusal, node.refusal_code = "shutting down", "draining"
    async with Client(node.address, second_node.address) as client:
        await client.send("s", "a", "x")
        assert second_node.address == client.address
    async with Client(node.address) as client:
        with pytest.raises(NodeDraining, match="shutting down"):
            await client.send("s", "a", "x")
    assert [2, 1] == [len(node.unary), len(second_node.unary)]


async def test_unary_call_interrupted_after_a_refusal_is_not_applied(node: Node) -> None:
    async with Client(node.address) as client:
        await client.send("s", "a", "taken")
        node.refusal, node.refusal_code = "shutting down", "draining"
        with pytest.raises(NodeDraining):
            await client.send("s", "a", "refused")
        node.is_silent = True
        cut = asyncio.create_task(client.send("s", "a", "cut"))
        async with asyncio.timeout(HANG_S):
            await node.was_silent.wait()
        await node.stop()
        with pytest.raises(NodeDraining) as caught:
            await cut
    assert "not_applied" == caught.value.outcome


async def test_a_call_keeps_no_channel(node: Node) -> None:
    channel = grpc.aio.insecure_channel(node.address)
    await UnaryCalls(channel).call("Actors.Invoke", protocol_pb2.InvocationRequest(), timeout_s=5)
    await channel.close()
    kept = weakref.ref(channel)
    del channel
    assert kept() is None


async def test_a_unary_call_for_which_there_was_no_connection_is_not_applied(node: Node) -> None:
    await node.stop()
    async with grpc.aio.insecure_channel(node.address) as channel:
        with pytest.raises(NotConnected) as caught:
            await UnaryCalls(channel).call("Cluster.Members", cluster_pb2.MembersRequest(), timeout_s=5)
    assert "not_applied" == caught.value.outcome


async def test_watch_resumes_if_its_call_was_cancelled_externally(node: Node) -> None:
    await node.stop()
    breaking = Breaking()
    node.services.append((state_pb2_grpc.add_StateServicer_to_server, breaking))
    await node.start()
    async with Client(node.address) as client, contextlib.aclosing(client.watch("shops")) as events:
        assert ["1", "2"] == [(await anext(events)).token, (await anext(events)).token]
    assert ["", "1"] == breaking.tokens


async def test_a_message_that_is_too_large_to_send_is_not_applied(node: Node) -> None:
    async with Client(node.address) as client:
        with pytest.raises(InvalidRequest, match="exceeds 16777216") as caught:
            await client.state.update("shops", "k", "ORSet", [Operation("add", ("x" * 1_000_000,))] * 17)
    assert "not_applied" == caught.value.outcome


async def test_unary_failures_carry_code_and_outcome(node: Node) -> None:
    async with Client(node.address) as client:
        with pytest.raises(CallError) as caught:
            await client.members(timeout=1)  # this node serves no Cluster
        assert ("invalid_request", "not_applied") == (caught.value.code, caught.value.outcome)


async def test_delayed_calls_and_spawns_use_the_messages_of_spawn(node: Node) -> None:
    async with Client(node.address) as client:
        await client.send("shops", "mary", "remind", "milk", parent="cart", delay=2.5)
        await client.send("shops", "mary", "remind", at=datetime.fromtimestamp(2_000_000_000, UTC))
        await client.spawn("shops", "mary", "joe", parent="cart")
        later, absolute, spawned = node.unary
        assert ("cart", "remind", 2_500, True) == (
            later.actor.id.parent,
            later.action_name,
            later.scheduled_to,
            getattr(later, "async"),
        )
        assert 2_000_000_000_000 == absolute.scheduled_to
        assert [("mary", "cart"), ("joe", "cart")] == [(item.name, item.parent) for item in spawned.actors]
        node.refusal = "no template 'cart'"
        with pytest.raises(InvalidRequest, match="no template 'cart'"):
            await client.spawn("shops", "mary", parent="cart")
        with pytest.raises(MailboxFull, match="no template 'cart'"):
            await client.send("shops", "mary", "greet")
        with pytest.raises(ValueError, match="time zone"):
            await client.send("shops", "mary", "remind", at=datetime(2030, 1, 1))  # noqa: DTZ001 - refused for that


async def test_deleting_says_for_each_actor_whether_there_was_something(node: Node) -> None:
    async with Client(node.address) as client:
        assert [True, False] == await client.delete("shops", "mary", "nobody", parent="cart")
        assert [("shops", "mary", "cart"), ("shops", "nobody", "cart")] == [
            (actor.system, actor.name, actor.parent) for actor in node.unary[0].actors
        ]


async def test_watched_results_arrive_until_the_node_reports_an_error(node: Node) -> None:
    node.answers = [{"items": []}, {"items": ["milk"]}]
    async with Client(node.address) as client:
        answers = client.answers("shops", "mary", "show", parent="cart", returns=Cart)
        assert [Cart(), Cart(["milk"])] == [await anext(answers), await anext(answers)]
        with pytest.raises(NoHost, match="no host"):
            await anext(answers)
    (request,) = node.unary
    assert ("mary", "cart", False) == (request.actor.id.name, request.actor.id.parent, getattr(request, "async"))


@pytest.mark.parametrize("operations", ["increment", [("increment", 1)]])
async def test_update_with_non_operations_gets_a_hint(operations: Any) -> None:
    client = Client("127.0.0.1:9980")
    with pytest.raises(TypeError, match=r'such as Operation\("add"'):
        await client.state.update("s", "visitors", "PNCounter", operations)


async def test_many_unary_calls_get_to_a_node_that_knows_no_stream_for_them(node: Node) -> None:
    async with Client(node.address) as client:
        for number in range(3 * STREAMED_FROM):
            await client.send("s", "a", "x", number)
    assert 3 * STREAMED_FROM == len(node.unary)


@pytest.mark.parametrize("ttl", [-1, float("nan"), float("inf")])
async def test_invalid_ttl_is_refused_by_name(node: Node, ttl: float) -> None:
    async with Client(node.address) as client:
        with pytest.raises(ValueError, match="ttl: expected 0 or more seconds"):
            await client.state.update("shops", "k", "ORSet", Operation("add", ("x",)), ttl=ttl)
