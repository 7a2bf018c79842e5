"""Contract streams: the calls that they make to the actor, and how far they read ahead."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Mapping

from google.protobuf.message import Message
from google.protobuf.wrappers_pb2 import Int32Value

from crdtmesh.edge.contracts.contract_call import Answer, ContractCall
from crdtmesh.edge.contracts.streaming_methods import AHEAD_MAX, Ask, answers, each_of
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import StreamItem


class Actor:
    """A fake actor that yields numbers and records its calls."""

    def __init__(self, count: int, *, fails: bool = False) -> None:
        self.asked: list[str] = []
        self.numbers = iter(range(count))
        self.fails = fails

    async def ask(self, stream: str, request: Message | None = None, /) -> Answer:
        self.asked.append(stream.partition(":")[0])
        number = next(self.numbers, None)
        if number is None and self.fails:
            return Answer(failure=CallFailure(0, ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, "no more"))
        item = StreamItem(is_end=number is None)
        if number is not None:
            item.value.type_url = str(number)
        return Answer("type.googleapis.com/crdtmesh.v1.StreamItem", item.SerializeToString())


def answered(ask: Ask, *requests: int) -> AsyncGenerator[Answer]:
    """Returns the responses to these requests, or to one default request."""
    return answers(ask, each_of([Int32Value(value=request) for request in requests or (1,)]), ContractCall())


async def test_all_answers_come_in_order_and_then_the_end() -> None:
    actor = Actor(100)

    assert [str(number) for number in range(100)] == [each.type_url async for each in answered(actor.ask)]
    assert "close" not in actor.asked


async def test_a_reader_that_stops_has_the_stream_closed() -> None:
    actor = Actor(1_000)
    async with contextlib.aclosing(answered(actor.ask)) as found:
        async for each in found:
            if each.type_url == "50":
                break
    await asyncio.sleep(0)

    assert "close" == actor.asked[-1]
    assert len(actor.asked) <= 50 + AHEAD_MAX + 3


async def test_failure_after_responses_has_an_unknown_outcome() -> None:
    last = [each async for each in answered(Actor(2, fails=True).ask)][-1]
    first = [each async for each in answered(Actor(0, fails=True).ask)][-1]

    assert last.failure is not None
    assert Outcome.UNKNOWN is last.failure.outcome
    assert first.failure is not None
    assert Outcome.NOT_APPLIED is first.failure.outcome


async def test_stream_is_closed_if_the_node_fails_one_of_its_steps() -> None:
    actor = Actor(1_000)

    async def ask(stream: str, request: Message | None = None, /) -> Answer:
        if stream.startswith("next:"):
            return Answer(failure=CallFailure(0, ErrorCode.TIMEOUT, Outcome.NOT_APPLIED, "the deadline has passed"))
        return await actor.ask(stream, request)

    assert [False, True] == [each.failure is not None async for each in answered(ask)]
    await asyncio.sleep(0)

    assert ["open", "close"] == actor.asked


async def test_an_actor_that_answers_once_is_called_once() -> None:
    calls = []

    async def ask(stream: str, request: Message | None = None, /) -> Answer:
        calls.append(stream)
        return Answer()

    assert 1 == len([each async for each in answered(ask)]) == len(calls)


async def test_an_action_that_reads_the_requests_gets_each_when_it_asks() -> None:
    asked: list[tuple[str, object]] = []

    async def ask(stream: str, request: Message | None = None, /) -> Answer:
        command = stream.partition(":")[0]
        asked.append((command, getattr(request, "value", None)))
        item = StreamItem(reads_requests=True, wants_request=command != "done", is_end=command == "done")
        if item.is_end:
            item.value.type_url = "sum"
        return Answer("type.googleapis.com/crdtmesh.v1.StreamItem", item.SerializeToString())

    assert ["sum"] == [each.type_url async for each in answered(ask, 5, 6, 7)]
    assert [("open", 5), ("send", 6), ("send", 7), ("done", None)] == asked


async def test_headers_are_sent_when_the_action_waits_for_its_first_request() -> None:
    events: list[object] = []
    has_headers = asyncio.Event()

    async def ask(stream: str, request: Message | None = None, /) -> Answer:
        events.append(stream.partition(":")[0])
        item = StreamItem(reads_requests=True, wants_request=request is None, is_end=request is not None)
        item.headers["desk"] = str(len(events))
        return Answer("type.googleapis.com/crdtmesh.v1.StreamItem", item.SerializeToString())

    async def send(headers: Mapping[str, str]) -> None:
        events.append(dict(headers))
        has_headers.set()

    async def requests() -> AsyncGenerator[Message]:
        await has_headers.wait()
        events.append("the client speaks")
        yield Int32Value(value=1)

    call = ContractCall(send=send)

    assert [] == [each async for each in answers(ask, requests(), call, is_early=True)]
    assert ["open", {"desk": "1"}, "the client speaks", "send"] == events


async def test_a_host_that_wants_a_first_request_gets_it() -> None:
    may_speak = asyncio.Event()

    async def ask(stream: str, request: Message | None = None, /) -> Answer:
        may_speak.set()
        if request is None:
            return Answer(failure=CallFailure(0, ErrorCode.HANDLER_ERROR, Outcome.NOT_APPLIED, "an argument expected"))
        return Answer("sum")

    async def requests() -> AsyncGenerator[Message]:
        await may_speak.wait()
        yield Int32Value(value=1)

    assert ["sum"] == [each.type_url async for each in answers(ask, requests(), ContractCall(), is_early=True)]


async def test_a_stream_without_requests_is_a_call_too() -> None:
    asked: list[str] = []

    async def ask(stream: str, request: Message | None = None, /) -> Answer:
        asked.append(stream.partition(":")[0])
        item = StreamItem(reads_requests=True, wants_request=len(asked) == 1, is_end=len(asked) > 1)
        return Answer("type.googleapis.com/crdtmesh.v1.StreamItem", item.SerializeToString())

    assert [] == [each async for each in answers(ask, each_of(()), ContractCall(), is_early=True)]
    assert ["open", "done"] == asked
