"""The fast path answers small `State` requests without a task. It must match the general path or defer to it."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Sequence
from typing import Any, NoReturn, cast
from unittest.mock import Mock

import grpc.aio
import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.access import _CURRENT, LOCAL, Access, Principal
from crdtmesh.edge.grpc_api.calls.context import Context
from crdtmesh.edge.grpc_api.state import state
from crdtmesh.edge.grpc_api.state.fast_path import REST_BYTES_MAX, Answers, StateFastPath
from crdtmesh.edge.grpc_api.state.large_updates import LargeUpdates
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.persistence.base import StoreWrite
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN, ReplicationOptions
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.registry.aliases import Alias
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, values_pb2
from crdtmesh.wire.gen.crdtmesh.v1.shortcuts_pb2 import UnaryAnswer
from tests.unit.crdtmesh.replication.mesh import after_load

PATHS: dict[type, str] = {
    state_pb2.GetStateRequest: "crdtmesh.v1.State/Get",
    state_pb2.UpdateStateRequest: "crdtmesh.v1.State/Update",
    state_pb2.DeleteStateRequest: "crdtmesh.v1.State/Delete",
    state_pb2.CompareAndSetRequest: "crdtmesh.v1.State/CompareAndSet",
    state_pb2.SwapRequest: "crdtmesh.v1.State/Swap",
}


class Told:
    """A fake gRPC context that records the status of an aborted call."""

    answer = UnaryAnswer()

    def time_remaining(self) -> None:
        return None

    async def abort(self, code: Any, details: str, trailing_metadata: Sequence[tuple[str, str]]) -> NoReturn:
        self.answer = UnaryAnswer(status=code.value[0], message=details, trailers=dict(trailing_metadata))
        raise grpc.aio.AbortError


class Node:
    """The fast path and the general path to one replica, whose commits complete immediately."""

    def __init__(self, access: Access | None = None) -> None:
        self.is_slow = False
        self.written = 0

        def write(seq: int, records: Sequence[StoreWrite]) -> None:
            self.written = seq
            if not self.is_slow:
                asyncio.get_running_loop().call_soon(self.finish)

        options = ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN)
        replica = after_load(
            Replica(options, node="a", replica_id=bytes(16), rng=random.Random(1), now_ns=0, wall_ms=1)
        )
        runtime = Runtime(
            RuntimeOptions(),
            placement=Placement("a", b"key"),
            replica=replica,
            encode_state=lambda name, value: values.value_from_plain(name, value).SerializeToString(),
            now_ns=0,
        )
        runtime.upgrade.latch()
        self.engine = Engine(replica, runtime, write=write, send=lambda *_: True, wall_ms=lambda: 2 * 10**12)
        self.answers: asyncio.Queue[UnaryAnswer] = asyncio.Queue()
        self.large = LargeUpdates(self.engine)
        self.quick = StateFastPath(self.engine, self.large, access or Access("home"), "shops", self.tell)
        self.servicer = state.StateServicer(self.engine, PendingCalls(self.engine), system="shops")

    def finish(self, error: str | None = None) -> None:
        """Completes the pending commit."""
        self.engine.persisted(self.written, error)

    def tell(self, answers: Answers) -> None:
        for number, response in zip(answers.ids, answers.responses, strict=True):
            self.answers.put_nowait(UnaryAnswer(id=number, response=response))
        for answer in answers.others:
            self.answers.put_nowait(answer)

    def takes(self, request: Any, number: int = 7, timeout_ms: int = 0) -> bool:
        """Splits a request as the SDK does, and returns whether the fast path accepts it."""
        head, rest = type(request)(), type(request)()
        for field, value in request.ListFields():
            part = rest if field.name in ("mutations", "operation_id", "expected", "value", "after") else head
            part.MergeFrom(type(request)(**{field.name: value}))
        take = self.quick.begin(f"/{PATHS[type(request)]}", head.SerializeToString())
        is_taken = take is not None and take(number, rest.SerializeToString(), timeout_ms)
        self.quick.settle()
        return is_taken

    async def answered_quickly(self, request: Any) -> UnaryAnswer | None:
        """Returns the fast path's response, or None if it defers to the general path."""
        if not self.takes(request):
            return None
        answer = await self.answers.get()
        answer.id = 0
        return answer

    async def answered(self, request: Any) -> UnaryAnswer:
        told = Told()
        try:
            method = getattr(self.servicer, PATHS[type(request)].partition("/")[2])
            response = await method(request, cast("Context", told))
        except grpc.aio.AbortError:
            return told.answer
        return UnaryAnswer(response=response.SerializeToString())


@pytest.fixture
async def node() -> AsyncIterator[Node]:
    node = Node()
    yield node
    node.quick.close()
    node.engine.close()


def asked(name: str, *arguments: Any, key: str = "stock", kind: str = "PNCounter", **more: Any) -> Any:
    mutations = values.mutations_from_operations([Operation(name, arguments)])
    return state_pb2.UpdateStateRequest(
        key=state_pb2.StateKey(key=key, type=kind), mutations=mutations, **{"without_token": True, **more}
    )


@pytest.mark.parametrize(
    "request_",
    [
        asked("increment", 5),
        asked("increment", 0),
        asked("increment", 5, without_value=True),
        asked("increment", 5, operation_id="once"),
        asked("increment", 5, level=values_pb2.LEVEL_LOCAL),
        asked("add", "milk", kind="ORSet", key="list", ttl_ms=60_000),
        asked("increment", "five"),
        asked("fly"),
        asked("increment", 2**62),
        asked("increment", 1, ttl_ms=2**60),
        asked("increment", 1, operation_id="x" * 500),
    ],
)
async def test_update_response_matches_the_general_path(request_: state_pb2.UpdateStateRequest) -> None:
    quick, other = Node(), Node()
    for _ in range(2):  # the second time some of them change nothing
        assert await other.answered(request_) == await quick.answered_quickly(request_)
    quick.engine.close()
    other.engine.close()


def named(kind: Any, type_name: str = "PNCounter", *, key: str = "stock", **more: Any) -> Any:
    return kind(key=state_pb2.StateKey(key=key, type=type_name), **{"without_token": True, **more})


async def test_reads_updates_and_removals_match_the_general_path() -> None:
    quick, other = Node(), Node()
    for node in (quick, other):  # swaps need a majority, here of one voter
        node.engine.create_mesh()
    one, two = values.data_from_plain(1), values.data_from_plain("two")
    for request in (
        named(state_pb2.GetStateRequest),
        asked("increment", 5, ttl_ms=60_000_000),
        named(state_pb2.GetStateRequest, level=values_pb2.LEVEL_LOCAL),
        named(state_pb2.DeleteStateRequest),
        named(state_pb2.DeleteStateRequest),
        named(state_pb2.GetStateRequest),
        named(state_pb2.SwapRequest, "", key="seat", value=one),
        named(state_pb2.CompareAndSetRequest, "", key="seat", value=two, expected=two),
        named(state_pb2.CompareAndSetRequest, "", key="seat", value=two, expected=one, operation_id="once"),
        named(state_pb2.GetStateRequest, "LWWRegister", key="seat"),
    ):
        found = await quick.answered_quickly(request)
        assert found is not None, request
        assert await other.answered(request) == found, request
    assert found is not None
    last = state_pb2.GetStateResponse.FromString(found.response)
    assert ("LWWRegister", "two") == values.plain_from_value(last.value)
    quick.engine.close()
    other.engine.close()


async def test_a_read_waits_for_the_disk(node: Node) -> None:
    node.is_slow = True
    assert node.takes(asked("increment", 1), 1)
    await node.engine.flushed()
    assert node.takes(named(state_pb2.GetStateRequest), 2)
    assert node.takes(named(state_pb2.GetStateRequest), 3)
    node.quick.cancel(3)
    for _ in range(5):
        await asyncio.sleep(0)
    assert node.answers.empty()
    assert 2 in node.quick

    node.finish()
    assert [1, 2] == sorted([(await node.answers.get()).id, (await node.answers.get()).id])
    assert 0 == len(node.quick)


async def test_read_of_data_that_the_disk_lost_fails(node: Node) -> None:
    node.is_slow = True
    assert node.takes(asked("increment", 1), 1)
    await node.engine.flushed()
    assert node.takes(named(state_pb2.GetStateRequest), 2)
    node.finish("full")
    failed = [await node.answers.get(), await node.answers.get()]
    assert [("storage_failed", "unknown")] * 2 == [
        (answer.trailers["crdtmesh-error"], answer.trailers["crdtmesh-outcome"]) for answer in failed
    ]


@pytest.mark.parametrize(
    "request_",
    [
        named(state_pb2.GetStateRequest, ""),
        named(state_pb2.GetStateRequest, without_token=False),
        named(state_pb2.GetStateRequest, level=values_pb2.LEVEL_MAJORITY),
        named(state_pb2.GetStateRequest, after=["3-a.1"]),
        named(state_pb2.DeleteStateRequest, "BoundedCounter"),
        named(state_pb2.SwapRequest, "ORSet"),
        asked("increment", 1, without_token=False),
        asked("increment", 1, others=[state_pb2.EntryUpdate(key=state_pb2.StateKey(key="a", type="ORSet"))]),
        asked("increment", 1, kind="Unheard"),
        asked("increment", 1, kind=""),
        asked("increment", 1, key=""),
        asked("increment", 1, key="a\0b"),
        asked("add", "x" * REST_BYTES_MAX, kind="ORSet"),
    ],
)
async def test_waiting_or_refused_requests_are_left_to_the_general_path(node: Node, request_: Any) -> None:
    assert await node.answered_quickly(request_) is None
    assert 0 == len(node.quick)
    assert node.quick.begin("/crdtmesh.v1.State/Update", b"\xff") is None
    assert node.quick.begin("/crdtmesh.v1.Cluster/Status", b"") is None


async def test_cancelled_request_gets_no_response(node: Node) -> None:
    assert node.takes(asked("increment", 1), 1)
    node.quick.cancel(1)
    assert 0 == len(node.quick)
    assert await node.answered_quickly(asked("increment", 1)) is not None
    assert node.answers.empty()


async def test_each_row_is_checked_against_the_role_and_rate_of_its_caller() -> None:
    def allowed(role: str, count: int) -> int:
        """Returns how many of `count` updates take the fast path. The general path rejects the rest."""
        token = _CURRENT.set(Principal(role, "mary"))
        try:
            node = Node(Access("home", is_open=False, rate_max=3, clock_s=lambda: 0.0))
            taken = sum(node.takes(asked("increment", 1), number) for number in range(count))
            node.engine.close()
            return taken
        finally:
            _CURRENT.reset(token)

    assert [3, 0, 3, 0] == [allowed(role, 5) for role in ("client", "reader", "operator", "ticket")]
    assert LOCAL is _CURRENT.get()


async def test_overloaded_node_refuses_large_updates_without_a_task(node: Node) -> None:
    many, long = asked("add", 1, kind="ORSet"), asked("add", "x" * 2 * REST_BYTES_MAX, kind="ORSet")
    many.mutations.CopyFrom(values.mutations_from_operations([Operation("add", (each,)) for each in range(400)]))
    assert not node.takes(many, timeout_ms=1_000)
    node.large._count, node.large._pace.item_ns = 50, 100_000_000  # five seconds of work
    node.large._shedder.record_delay(1_000_000_000, 1 << 62)
    node.large._shedder.record_refusals(1, "", 1 << 62)

    assert not node.takes(many, timeout_ms=60_000)
    assert not node.takes(long, timeout_ms=1_000)
    assert node.takes(many, timeout_ms=1_000)
    answer = node.answers.get_nowait()
    assert 7 == answer.id
    assert {"mailbox_full", "not_applied"} <= set(answer.trailers.values())


@pytest.mark.stand_in
async def test_large_update_is_not_decoded_while_it_waits(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    many = asked("add", 1, kind="ORSet")
    many.mutations.CopyFrom(values.mutations_from_operations([Operation("add", (each,)) for each in range(65)]))
    decode = Mock(wraps=values.operations_from_mutations)
    monkeypatch.setattr(values, "operations_from_mutations", decode)
    may_finish, precompute = asyncio.Event(), node.engine.requests.precompute

    async def precompute_slowly(update: Any) -> None:  # the thread can finish before its caller begins to wait
        await may_finish.wait()
        await precompute(update)

    monkeypatch.setattr(node.engine.requests, "precompute", precompute_slowly)
    first, second = (asyncio.create_task(node.answered(many)) for _ in range(2))
    await asyncio.sleep(0)

    assert 1 == decode.call_count
    may_finish.set()
    assert (await first).response
    assert (await second).response


@pytest.mark.stand_in
async def test_batch_for_a_far_larger_document_is_not_computed_on_a_copy(node: Node, monkeypatch) -> None:
    await node.answered(asked("set", ["old"], {str(each): each for each in range(2_000)}, kind="JsonDocument"))
    await node.answered(asked("set", ["by"], "me", kind="JsonDocument"))
    batch = asked("clear", kind="JsonDocument")
    batch.mutations.CopyFrom(values.mutations_from_operations([Operation("set", ([str(n)], n)) for n in range(100)]))
    precompute = Mock(wraps=node.engine.requests.precompute)
    monkeypatch.setattr(node.engine.requests, "precompute", precompute)

    assert (await node.answered(batch)).response
    assert 0 == precompute.call_count


async def test_open_stream_follows_a_new_alias(node: Node) -> None:
    await node.answered(asked("increment", 40, key="hits"))
    head = state_pb2.GetStateRequest(key=state_pb2.StateKey(key="visits", type="PNCounter"), without_token=True)
    take = node.quick.begin(f"/{PATHS[type(head)]}", head.SerializeToString())
    node.engine.woken().instances.aliases.add({Alias("shops", "", "visits"): "hits"}, wall_ms=2 * 10**12)
    assert take(1, b"", 0)
    node.quick.settle()
    assert state_pb2.GetStateResponse.FromString((await node.answers.get()).response).found
