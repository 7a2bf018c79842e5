"""Unary calls multiplexed over a stream, between a real server and the SDK."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import grpc
import grpc.aio
import pytest
import uvloop
from google.protobuf import descriptor_pool

from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.calls.errors import abort
from crdtmesh.edge.grpc_api.server.call_guard import GuardedServer
from crdtmesh.edge.grpc_api.server.multiplex import APART_CALLS_MIN, IN_FLIGHT_MAX, PIECE_BYTES_MAX, _UnaryStream
from crdtmesh.edge.grpc_api.server.server import GrpcServer, Service
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.model.queue_times import QueueStats
from crdtmesh.sdk.errors import (
    CallError,
    CallTimeout,
    ConnectionLost,
    Forbidden,
    InvalidRequest,
    LimitReached,
    MailboxFull,
)
from crdtmesh.sdk.transport import multiplex
from crdtmesh.sdk.transport.multiplex import CALLS_AT_ONCE, Parts, UnaryStream
from crdtmesh.sdk.transport.unary import STREAMED_BYTES_MAX, STREAMED_FROM, UnaryCalls
from crdtmesh.wire.framed import MESSAGE_SIZE_BYTES_MAX
from crdtmesh.wire.gen.crdtmesh.v1 import (
    actors_pb2,
    actors_pb2_grpc,
    cluster_pb2,
    cluster_pb2_grpc,
    shortcuts_pb2,
    state_pb2_grpc,
)
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2 as pb
from tests.waits import HANG_S


class Words(state_pb2_grpc.StateServicer):
    """A fake `State` service whose behaviour depends on the requested key."""

    def __init__(self) -> None:
        self.is_closed = asyncio.Event()
        self.left_s: list[float | None] = []
        self.by_grpc = 0

    async def Get(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.left_s.append(context.time_remaining())
        self.by_grpc += not hasattr(context, "trailers")
        word = request.key.key
        if word == "full":
            await abort(context, ErrorCode.MAILBOX_FULL, "völlig", Outcome.NOT_APPLIED)
        if word == "broken":
            raise KeyError("a fault of ours")
        if word == "wait":
            try:
                await asyncio.Event().wait()
            finally:
                self.is_closed.set()
        return pb.GetStateResponse(found=True, token="x" * int(word[1:]) if word.startswith("x") else word)


class SlowJobs(actors_pb2_grpc.ActorsServicer):
    """A fake `Actors` service whose jobs end when the test says so."""

    def __init__(self) -> None:
        self.have_ended = asyncio.Event()

    async def Job(self, request: Any, context: Any) -> Any:  # noqa: N802
        await self.have_ended.wait()
        return actors_pb2.JobState(phase="done")


class SlowSync(cluster_pb2_grpc.ClusterServicer):
    """A fake `Cluster` service whose `Sync` ends with an event."""

    def __init__(self, is_complete: asyncio.Event) -> None:
        self._is_complete = is_complete

    async def Sync(self, request: Any, context: Any) -> Any:  # noqa: N802
        await self._is_complete.wait()
        return cluster_pb2.SyncResponse(complete=True)


class Contract:
    """A fake user service that accepts every method."""

    names = ()
    pool = descriptor_pool.Default()

    def add_to(self, server: GuardedServer) -> None:
        async def answer(request: bytes, context: Any) -> bytes:
            return request

        server.set_finder(lambda path: grpc.unary_unary_rpc_method_handler(answer, bytes, bytes))


class Served:
    def __init__(self, server: GrpcServer, words: Words, jobs: SlowJobs, calls: UnaryCalls) -> None:
        self.server = server
        self.words = words
        self.jobs = jobs
        self.calls = calls

    async def get(self, word: str, *, timeout_s: float = 5, **options: Any) -> str:
        request = pb.GetStateRequest(key=pb.StateKey(key=word))
        return str((await self.calls.call("State.Get", request, timeout_s=timeout_s, **options)).token)


@pytest.fixture(params=["on the node's machine", "elsewhere"])
async def served(request: pytest.FixtureRequest) -> AsyncIterator[Served]:
    words = Words()
    service = Service("crdtmesh.v1.State", lambda server: state_pb2_grpc.add_StateServicer_to_server(words, server))
    jobs = SlowJobs()
    actors = Service("crdtmesh.v1.Actors", partial(actors_pb2_grpc.add_ActorsServicer_to_server, jobs))
    add_cluster = partial(cluster_pb2_grpc.add_ClusterServicer_to_server, SlowSync(jobs.have_ended))
    services = [service, actors, Service("crdtmesh.v1.Cluster", add_cluster)]
    server = GrpcServer(services, on_rejected=lambda *_: None, access=Access("home"), changing=Contract())
    with tempfile.TemporaryDirectory(prefix="many") as folder:
        await server.start(host="127.0.0.1", port=0, socket_path=Path(folder) / "n.sock")
        if request.param == "elsewhere":
            server._shortcuts._path = ""  # as for programs on other machines
        async with grpc.aio.insecure_channel(f"127.0.0.1:{server.port}") as channel:
            calls = UnaryCalls(channel)
            served = Served(server, words, jobs, calls)
            for _ in range(STREAMED_FROM):
                await served.get("first")
            assert calls._opening is not None
            await calls._opening
            assert STREAMED_FROM == words.by_grpc
            yield served
            calls.close()
        await server.stop(grace_s=0)


@pytest.mark.slow
async def test_calls_switch_to_the_stream_after_the_first_few(served: Served) -> None:
    many = [str(number) for number in range(2 * IN_FLIGHT_MAX)]

    assert many == await asyncio.gather(*map(served.get, many))
    assert STREAMED_FROM == served.words.by_grpc
    left_s = served.words.left_s[-1]
    assert left_s is not None
    assert 0 < left_s <= 5


async def test_long_polls_have_their_own_limit_and_do_not_block_other_calls(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("crdtmesh.edge.grpc_api.server.multiplex.IN_FLIGHT_MAX", 2)
    monkeypatch.setattr("crdtmesh.edge.grpc_api.server.multiplex.LONG_POLLS_MAX", 4)
    poll = partial(served.calls.call, "Actors.Job", actors_pb2.JobRequest(until_end=True), timeout_s=10)
    polls = asyncio.gather(*(poll() for _ in range(4)))
    await asyncio.sleep(0)

    with pytest.raises(LimitReached, match="at most 4 jobs"):
        await poll()
    assert "other" == await served.get("other")

    served.jobs.have_ended.set()
    assert ["done"] * 4 == [state.phase for state in await polls]
    assert "done" == (await poll()).phase


async def test_wait_for_absent_members_does_not_block_other_calls(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("crdtmesh.edge.grpc_api.server.multiplex.IN_FLIGHT_MAX", 2)
    sync = partial(served.calls.call, "Cluster.Sync", cluster_pb2.SyncRequest(), timeout_s=10)
    waits = asyncio.gather(*(sync() for _ in range(4)))
    await asyncio.sleep(0)

    for word in ("in the same batch", "in a later batch"):
        assert word == await served.get(word)

    served.jobs.have_ended.set()
    assert all(response.complete for response in await waits)


async def test_node_receives_the_first_calls_while_the_next_are_being_made(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[int] = []
    stream = served.calls._stream
    assert stream is not None
    send = stream._send

    def note(message: shortcuts_pb2.UnaryCalls) -> None:
        sent.append(len(message.id))
        send(message)

    monkeypatch.setattr(stream, "_send", note)

    await asyncio.gather(*map(served.get, map(str, range(2 * CALLS_AT_ONCE + 1))))
    assert [CALLS_AT_ONCE, CALLS_AT_ONCE, 1] == sent

    sent.clear()
    monkeypatch.setattr(multiplex, "BATCH_ITEMS_MAX", CALLS_AT_ONCE + 8)
    await asyncio.gather(*map(served.get, map(str, range(8 * CALLS_AT_ONCE))))
    assert CALLS_AT_ONCE + 8 == max(sent)


async def test_engine_runs_between_large_messages_that_arrive_together(
    served: Served, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[str] = []
    begin = _UnaryStream._begin_column

    def note(stream: _UnaryStream, *call: Any) -> None:
        if seen[-1:] != ["taken"]:
            seen.append("taken")
            asyncio.get_running_loop().call_soon(seen.append, "turn")
        begin(stream, *call)

    monkeypatch.setattr(_UnaryStream, "_begin_column", note)

    await asyncio.gather(*map(served.get, map(str, range(2 * APART_CALLS_MIN))))
    assert ["taken", "turn"] * 2 == seen


@pytest.mark.slow
async def test_simultaneous_calls_wait_for_the_stream(served: Served) -> None:
    async with grpc.aio.insecure_channel(f"127.0.0.1:{served.server.port}") as channel:
        served.calls, before = UnaryCalls(channel), served.words.by_grpc
        many = [str(number) for number in range(2 * IN_FLIGHT_MAX)]

        assert many == await asyncio.gather(*map(served.get, many))
        assert STREAMED_FROM == served.words.by_grpc - before
        served.calls.close()


@pytest.mark.sampled(1)
@pytest.mark.slow
async def test_simultaneous_calls_are_never_refused_at_random(served: Served) -> None:
    async with grpc.aio.insecure_channel(f"127.0.0.1:{served.server.port}") as channel:
        get = state_pb2_grpc.StateStub(channel).Get
        requests = [pb.GetStateRequest(key=pb.StateKey(key=str(number))) for number in range(3_000)]

        answers = await asyncio.gather(*(get(request, timeout=60) for request in requests))
        assert [request.key.key for request in requests] == [answer.token for answer in answers]


@pytest.mark.slow
async def test_a_response_longer_than_a_message_comes_whole(served: Served) -> None:
    head = len(pb.GetStateResponse(found=True, token="x" * PIECE_BYTES_MAX).SerializeToString()) - PIECE_BYTES_MAX

    for size in (PIECE_BYTES_MAX - head, PIECE_BYTES_MAX - head + 1, MESSAGE_SIZE_BYTES_MAX + 1):
        assert size == len(await served.get(f"x{size}"))


@pytest.mark.slow
async def test_simultaneous_large_requests_stay_below_the_message_limit(served: Served) -> None:
    words = [f"{number} {'x' * (STREAMED_BYTES_MAX - 100)}" for number in range(MESSAGE_SIZE_BYTES_MAX // 10**6 + 4)]

    assert words == await asyncio.gather(*(served.get(word, timeout_s=30) for word in words))
    assert STREAMED_FROM == served.words.by_grpc


async def test_methods_of_contracts_are_not_served_by_the_stream(served: Served) -> None:
    stream = served.calls._stream
    assert stream is not None

    with pytest.raises(grpc.aio.AioRpcError, match="no unary method") as refused:
        await stream.call("/shop.Shop/Buy", Parts(pb.GetStateRequest, b"milk"), timeout_s=5, metadata={})
    assert grpc.StatusCode.UNIMPLEMENTED is refused.value.code()


async def test_a_node_that_takes_no_columns_gets_each_call_by_itself(served: Served) -> None:
    stream = served.calls._stream
    assert stream is not None
    assert stream._takes_columns
    stream._takes_columns = False

    assert ["a", "b"] == await asyncio.gather(*map(served.get, ["a", "b"]))
    with pytest.raises(MailboxFull, match="völlig"):
        await served.get("full")


async def test_a_request_in_two_parts_is_one(served: Served) -> None:
    head = pb.GetStateRequest(key=pb.StateKey(system="shops", key="half")).SerializeToString()
    rest = pb.GetStateRequest(key=pb.StateKey(key="whole"), without_token=True).SerializeToString()

    assert "whole" == (await served.calls.call("State.Get", Parts(pb.GetStateRequest, head, rest), timeout_s=5)).token
    alone = UnaryCalls(served.calls._channel)  # as a plain gRPC call
    assert "whole" == (await alone.call("State.Get", Parts(pb.GetStateRequest, head, rest), timeout_s=5)).token


@pytest.mark.parametrize(
    ("message", "reason"),
    [
        (shortcuts_pb2.UnaryCalls(id=[1], head=[7]), "head handle 7 is not bound"),
        (shortcuts_pb2.UnaryCalls(id=[1, 2], rest=[b""]), "column rest of 2 items expected, got 1"),
        (shortcuts_pb2.UnaryCalls(heads=[shortcuts_pb2.Head(method="x")]), "handle 1 to 65535 expected, got 0"),
    ],
)
async def test_columns_that_break_the_rules_end_the_stream(served: Served, message: Any, reason: str) -> None:
    stream = await UnaryStream.open(served.calls._channel)
    assert stream is not None
    waiting = asyncio.create_task(
        stream.call("/crdtmesh.v1.State/Get", Parts(pb.GetStateRequest, b""), timeout_s=5, metadata={})
    )
    stream._send(message)

    with pytest.raises(grpc.aio.AioRpcError, match=reason):
        await waiting


async def test_failures_match_those_of_a_separate_call(served: Served) -> None:
    with pytest.raises(MailboxFull, match="völlig") as full:
        await served.get("full")
    assert "not_applied" == full.value.outcome
    with pytest.raises(CallError, match="KeyError") as broken:
        await served.get("broken")
    assert "unknown" == broken.value.outcome
    with pytest.raises(InvalidRequest, match="no unary method"):
        await served.calls.call("State.Watch", pb.WatchStateRequest(), timeout_s=5)
    assert "still there" == await served.get("still there")


async def test_each_call_is_authorized_separately(served: Served) -> None:
    with pytest.raises(Forbidden):
        await served.get("page", metadata=(("origin", "https://elsewhere.example"),))
    assert "own" == await served.get("own")


async def test_cancelled_call_ends_at_the_node(served: Served) -> None:
    with pytest.raises(CallTimeout) as late:
        await served.get("wait", timeout_s=0.05)
    assert "unknown" == late.value.outcome
    async with asyncio.timeout(HANG_S):
        await served.words.is_closed.wait()


async def test_call_in_flight_has_an_unknown_outcome_when_the_node_stops(served: Served) -> None:
    waiting = asyncio.create_task(served.get("wait"))
    await served.get("later")
    await served.server.stop(grace_s=0)

    with pytest.raises(ConnectionLost) as lost:
        await waiting
    assert "unknown" == lost.value.outcome


async def test_a_stream_that_is_closed_as_soon_as_it_is_open_leaves_no_connection(served: Served) -> None:
    stream = await UnaryStream.open(served.calls._channel)
    assert stream is not None
    stream.close()

    with pytest.raises(asyncio.CancelledError):
        await asyncio.wait_for(stream._stream.read(), 5)
    assert stream._writer is None or stream._writer.cancelling()


async def test_client_that_disconnects_before_the_first_message_leaves_no_caller_behind() -> None:
    context = Mock(invocation_metadata=tuple, write=AsyncMock(side_effect=asyncio.CancelledError))
    states = Mock()
    with pytest.raises(asyncio.CancelledError):
        await _UnaryStream(Mock(), context, lambda _: states, QueueStats()).run(Mock())
    states.close.assert_called_once_with()


async def test_messages_that_wait_for_grpc_are_merged_and_their_timeouts_reduced() -> None:
    stream = UnaryStream(Mock(read=asyncio.Event().wait), takes_columns=True)
    now = asyncio.get_running_loop().time()
    stream._unsent += [
        (shortcuts_pb2.UnaryCalls(id=[1], timeout_ms=[500]), now - 100),
        (shortcuts_pb2.UnaryCalls(id=[2], timeout_ms=[900_000]), now - 100),
        (shortcuts_pb2.UnaryCalls(id=[3], timeout_ms=[500], heads=[shortcuts_pb2.Head(handle=1)]), now),
    ]
    expired = asyncio.get_running_loop().create_future()
    stream._waiting[1] = expired, now
    merged = stream._take_unsent(merges=True)
    stream.close()

    assert [2] == merged.id
    assert "not_applied" == expired.exception().outcome
    assert 700_000 < merged.timeout_ms[0] <= 800_000


async def test_response_counts_if_it_was_unread_at_the_deadline_because_the_loop_was_blocked() -> None:
    stream = UnaryStream(Mock(read=asyncio.Event().wait, write=AsyncMock()), takes_columns=True)
    call = asyncio.create_task(stream.call("/Get", Parts(None, b""), timeout_s=60, metadata={}))
    await asyncio.sleep(0)
    with patch.object(stream, "_loop", Mock(time=lambda: asyncio.get_running_loop().time() + 70)):
        stream._expire()
    stream._receive(shortcuts_pb2.UnaryAnswers(id=[1], response=[b"late"]))
    stream.close()

    assert (b"late", {}) == await call


async def test_calls_on_uvloop_time_out_although_the_first_deadline_has_already_passed() -> None:
    async def run() -> list[Any]:
        silent = Mock(read=asyncio.Event().wait, write=AsyncMock())
        stream = UnaryStream(silent, takes_columns=False)
        calls = [stream.call("/Get", Parts(None, b""), timeout_s=each, metadata={}) for each in (0, 0.01)]
        return await asyncio.gather(*calls, return_exceptions=True)

    errors = await asyncio.to_thread(uvloop.run, run())
    assert [grpc.StatusCode.DEADLINE_EXCEEDED] * 2 == [error.code() for error in errors]
