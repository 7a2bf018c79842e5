"""A client's calls, seen from the node's side of a real stream."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any
from unittest import mock

import pytest

from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import (
    CallError,
    CallTimeout,
    HandlerError,
    MailboxFull,
    UnknownActor,
    error_for,
)
from crdtmesh.sdk.transport.calls import CALL_SIZE_BYTES_MAX, REPLIES_AT_ONCE, Calls, PendingCall
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2
from tests.unit.crdtmesh.sdk.client_streams import Names, reply

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node


@dataclass
class Cart:
    items: list[str] = field(default_factory=list)


async def test_call_carries_names_and_argument_and_brings_the_answer(node: Node) -> None:
    async with Client(node.address) as client:
        task = asyncio.create_task(client.invoke("shops", "list", "add", {"item": "milk"}, metadata={"k": "v"}))
        stream = await node.stream()
        batch = await stream.next()
        (call,) = Names().calls(batch)
        assert ("shops", "list", "add", {"item": "milk"}) == call[1:]
        assert {"k": "v"} == dict(batch.extras[0].metadata)
        assert 9_000 < batch.timeout_ms[0] <= 10_000
        await reply(stream, (call[0], ["milk"]))
        assert ["milk"] == await task


async def test_calls_of_one_loop_iteration_are_batched_and_replies_come_in_any_order(node: Node) -> None:
    async with Client(node.address) as client:
        first = asyncio.create_task(client.invoke("s", "a0", "x"))
        stream = await node.stream()
        names = Names()
        names.calls(await stream.next())
        tasks = [asyncio.create_task(client.invoke("s", f"a{number}", "x", number)) for number in range(50)]
        calls = names.calls(await stream.next())
        assert [("s", f"a{number}", "x", number) for number in range(50)] == [call[1:] for call in calls]
        await reply(stream, *[(call[0], call[4]) for call in reversed(calls)], (1, None))
        assert list(range(50)) == await asyncio.gather(*tasks)
        assert await first is None


async def test_answered_caller_sends_its_next_call_before_the_batch_is_done(node: Node) -> None:
    async def ask_twice(client: Client, number: int) -> list[Any]:
        return [await client.invoke("s", f"a{number}", "x", turn) for turn in range(2)]

    async with Client(node.address) as client:
        asking = asyncio.gather(*(ask_twice(client, number) for number in range(REPLIES_AT_ONCE + 8)))
        stream, names = await node.stream(), Names()
        first = names.calls(await stream.next())
        await reply(stream, *[(call[0], 0) for call in first])
        second = names.calls(await stream.next())
        assert REPLIES_AT_ONCE == len(second)
        second += names.calls(await stream.next())
        await reply(stream, *[(call[0], 1) for call in second])
        assert [[0, 1]] * len(first) == await asking


@pytest.mark.parametrize(
    ("actor", "argument", "metadata", "words"),
    [
        ("a\ud800", None, None, "surrogates"),
        (None, None, None, "text expected"),
        ("list", None, {"tries": 3}, "text expected"),
        ("list", bytes(CALL_SIZE_BYTES_MAX), None, "send less at a time"),
        ("list", None, {"note": "x" * CALL_SIZE_BYTES_MAX}, "send less at a time"),
    ],
)
async def test_unsendable_call_fails_alone(node: Node, actor: Any, argument: Any, metadata: Any, words: str) -> None:
    async with Client(node.address) as client:
        before = asyncio.create_task(client.invoke("shops", "list", "add"))
        stream = await node.stream()
        names = Names()
        (first,) = names.calls(await stream.next())
        with pytest.raises(payloads.PayloadError, match=words) as refused:
            await client.invoke("shops", actor, "add", argument, metadata=metadata)
        assert "not_applied" == refused.value.outcome
        after = asyncio.create_task(client.invoke("shops", "list", "add", timeout=float("inf")))
        (second,) = names.calls(await stream.next())
        await reply(stream, (first[0], 1), (second[0], 2))
        assert [1, 2] == [await before, await after]


async def test_actor_proxy_turns_methods_into_calls(node: Node) -> None:
    async with Client(node.address) as client:
        shopping = client.actor("shops", "list", timeout=1.0)
        tasks = [
            asyncio.ensure_future(call) for call in (shopping.add("milk"), shopping.move(a="x", b=2), shopping.show())
        ]
        stream = await node.stream()
        calls = Names().calls(await stream.next())
        assert [("add", "milk"), ("move", {"a": "x", "b": 2}), ("show", None)] == [call[3:] for call in calls]
        await reply(stream, *[(call[0], "ok") for call in calls])
        assert ["ok"] * 3 == await asyncio.gather(*tasks)
        with pytest.raises(TypeError, match="expected one positional argument"):
            shopping.move("x", 2)


async def test_null_argument_differs_from_no_argument(node: Node) -> None:
    async with Client(node.address) as client:
        till = client.actor("shops", "till", timeout=1.0)
        tasks = [asyncio.ensure_future(call) for call in (till.set(None), till.set())]
        stream = await node.stream()
        batch = await stream.next()
        urls = {0: ""} | {each.handle: each.type_url for each in batch.bindings if each.type_url}
        assert [payloads.JSON_TYPE_URL, ""] == [urls[handle] for handle in batch.type_url]
        assert [None, None] == [
            payloads.decode(urls[url], data) for url, data in zip(batch.type_url, batch.payload, strict=True)
        ]
        await reply(stream, *[(number, "ok") for number in batch.id])
        await asyncio.gather(*tasks)


@pytest.mark.parametrize(
    ("code", "outcome", "expected"),
    [
        (values_pb2.UNKNOWN_ACTOR, values_pb2.NOT_APPLIED, (UnknownActor, "unknown_actor", "not_applied")),
        (values_pb2.HANDLER_ERROR, values_pb2.NOT_APPLIED, (HandlerError, "handler_error", "not_applied")),
        (values_pb2.MAILBOX_FULL, values_pb2.NOT_APPLIED, (MailboxFull, "mailbox_full", "not_applied")),
        (values_pb2.TIMEOUT, values_pb2.OUTCOME_UNKNOWN, (CallTimeout, "timeout", "unknown")),
        (99, 0, (CallError, "unspecified", "unknown")),
    ],
)
async def test_failures_become_typed_errors(node: Node, code: Any, outcome: Any, expected: Any) -> None:
    async with Client(node.address) as client:
        task = asyncio.create_task(client.invoke("s", "a", "x"))
        stream = await node.stream()
        await stream.next()
        await stream.send(
            pb.ReplyBatch(failures=[pb.CallFailure(id=1, code=code, outcome=outcome, message="no more milk")])
        )
        with pytest.raises(CallError, match="no more milk") as caught:
            await task
        assert expected == (type(caught.value), caught.value.code, caught.value.outcome)


def test_every_code_of_the_wire_has_its_error() -> None:
    names = [
        name.lower() for name in values_pb2.ErrorCode.DESCRIPTOR.values_by_name if name != "ERROR_CODE_UNSPECIFIED"
    ]
    assert names == [error_for(name, "", "unknown").code for name in names]


async def test_cancellation_is_sent_to_the_node(node: Node) -> None:
    async with Client(node.address) as client:
        task = asyncio.create_task(client.invoke("s", "a", "x"))
        stream = await node.stream()
        await stream.next()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert [1] == list((await stream.next()).cancelled)


async def test_calls_beyond_the_bound_wait_their_turn(node: Node) -> None:
    async with Client(node.address, in_flight_max=2) as client:
        tasks = [asyncio.create_task(client.invoke("s", "a", "x", number)) for number in range(3)]
        stream = await node.stream()
        names = Names()
        assert [0, 1] == [call[4] for call in names.calls(await stream.next())]
        await reply(stream, (2, "ok"))
        assert [2] == [call[4] for call in names.calls(await stream.next())]
        await reply(stream, (1, "ok"), (3, "ok"))
        assert ["ok"] * 3 == await asyncio.gather(*tasks)
        assert 0 == len(client._stream._calls)


@pytest.mark.parametrize(
    ("queued_at", "deadline", "is_sent"),
    [(0, 10, False), (0, 60, True), (8.5, 10, True)],
    ids=["too late for a round trip", "long timeout", "has barely waited"],
)
async def test_queued_call_is_sent_only_if_it_has_time_for_its_reply(
    queued_at: float, deadline: float, is_sent: bool
) -> None:
    loop, calls = asyncio.get_running_loop(), Calls(in_flight_max=1)
    start = loop.time()
    fields: dict[str, Any] = {"type_url": "", "payload": b"", "size": 0, "metadata": None, "caller": None}
    calls.add(PendingCall(ActorRef("s", "a"), "x", deadline=start + 60, future=loop.create_future(), **fields))
    calls.take_batch(start + 8)
    with mock.patch.object(loop, "time", return_value=start + queued_at) as clock:
        queued, behind = (asyncio.create_task(calls.room(start + each)) for each in (deadline, 600))
        await asyncio.sleep(0)
        clock.return_value = start + 9
        replies = pb.ReplyBatch(id=[1])
        calls.measure(replies, start + 9)
        list(calls.receive(replies, lambda: False))
        if is_sent:
            await queued
            assert behind.cancel()
        else:
            with pytest.raises(CallTimeout, match="timeout=") as raised:
                await queued
            assert "not_applied" == raised.value.outcome
            await behind  # it gets the unused slot


async def test_replies_to_unknown_calls_are_dropped(node: Node) -> None:
    async with Client(node.address) as client:
        task = asyncio.create_task(client.invoke("s", "a", "x"))
        stream = await node.stream()
        await stream.next()
        await reply(stream, (77, "who"), (1, "ok"))
        assert "ok" == await task


async def test_an_instance_is_called_with_its_parent_a_write_level_and_an_operation_id(node: Node) -> None:
    async with Client(node.address) as client:
        task = asyncio.create_task(
            client.invoke(
                *("shops", "mary", "put", Cart(["milk"])),
                parent="cart",
                write="all",
                metadata={"k": "v"},
                operation_id="order-7",
            )
        )
        stream = await node.stream()
        batch = await stream.next()
        assert [("mary", "cart")] == [
            (item.actor.name, item.actor.parent) for item in batch.bindings if item.HasField("actor")
        ]
        terms = {"crdtmesh.write": "all", "crdtmesh.operation": "order-7"}
        assert {"k": "v", **terms} == dict(batch.extras[0].metadata)
        (call,) = Names().calls(batch)
        assert {"items": ["milk"]} == call[4]
        await reply(stream, (call[0], {"items": ["milk"]}))
        assert {"items": ["milk"]} == await task
        with pytest.raises(ValueError, match="level"):
            await client.invoke("shops", "mary", "put", write="most")


async def test_an_answer_is_an_object_of_the_class_that_is_asked_for(node: Node) -> None:
    async with Client(node.address) as client:
        tasks = [asyncio.create_task(client.invoke("shops", "cart", "show", returns=Cart)) for _ in range(2)]
        stream = await node.stream()
        first, second = Names().calls(await stream.next())
        await reply(stream, (first[0], {"items": ["milk"]}), (second[0], {"things": []}))
        assert Cart(["milk"]) == await tasks[0]
        with pytest.raises(payloads.PayloadError, match="show: the answer: Cart has no field 'things'"):
            await tasks[1]


async def test_call_whose_deadline_had_passed_is_not_sent_and_disturbs_no_other(node: Node) -> None:
    async with Client(node.address) as client:
        task = asyncio.create_task(client.invoke("s", "a", "x"))
        stream = await node.stream()
        names = Names()
        (first,) = names.calls(await stream.next())
        with pytest.raises(CallTimeout, match="had passed") as caught:
            await client.invoke("s", "a", "x", timeout=-0.3)
        assert "not_applied" == caught.value.outcome
        await reply(stream, (first[0], 1))
        assert 1 == await task
