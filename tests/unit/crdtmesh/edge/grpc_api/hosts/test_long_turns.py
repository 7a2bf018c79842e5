"""Turns on large states offload their slow work to threads, and still run in order."""

from __future__ import annotations

import asyncio
import random
import threading
from collections.abc import AsyncIterator, Sequence
from typing import Any

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.edge.grpc_api.hosts.host_stream import HostStream
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.persistence.base import StoreWrite
from crdtmesh.replication.offloaded_updates import OffloadedUpdate
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure, ReplyColumns
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, values_pb2
from tests.unit.crdtmesh.replication.mesh import after_load
from tests.waits import HANG_S

LIST, STOCK = ActorAddress("shop", "list"), ActorAddress("shop", "stock")
KEY = EntryKey("shop", "list", "ORSet")
ELEMENTS = tuple(f"element {number:03}" for number in range(100))


def added(*elements: str) -> list[Operation]:
    return [Operation("add", (element,)) for element in elements]


class Bench:
    """A node that offloads all data from 300 bytes on, with a caller and a host that the test drives."""

    def __init__(self) -> None:
        replica = after_load(
            Replica(
                ReplicationOptions(offload_bytes_min=300),
                node="a",
                replica_id=bytes(16),
                rng=random.Random(1),
                now_ns=0,
                wall_ms=1_000,
            )
        )
        runtime = Runtime(
            RuntimeOptions(), placement=Placement("a", b"key"), replica=replica, encode_state=self._encode, now_ns=0
        )
        runtime.upgrade.latch()
        self.engine = Engine(replica, runtime, write=self._write, send=lambda *_: True)
        self.replies: asyncio.Queue[tuple[int, bytes]] = asyncio.Queue()
        self.batches: asyncio.Queue[actors_pb2.TurnBatch] = asyncio.Queue()
        self.writers: list[int] = []
        context: Any = self
        self.stream = HostStream(self.engine, context)
        types = {LIST: "ORSet", STOCK: "PNCounter"}
        self.host = self.engine.open_host(
            self.stream,
            [
                ActorDefinition(
                    address=actor, is_stateful=True, state_type=f"crdtmesh.v1.{name}", actions=frozenset({"change"})
                )
                for actor, name in types.items()
            ],
        )
        self.pumping = asyncio.create_task(self.stream._pump.run())
        self._caller = self.engine.open_caller(self)
        self._calls = 0

    def _write(self, seq: int, records: Sequence[StoreWrite]) -> None:
        asyncio.get_running_loop().call_soon(self.engine.persisted, seq, None)

    def _encode(self, type_name: str, value: PlainValue) -> bytes:
        self.writers.append(threading.get_ident())
        return values.value_from_plain(type_name, value).SerializeToString()

    async def write(self, batch: actors_pb2.TurnBatch) -> None:
        self.batches.put_nowait(batch)

    def deliver_replies(self, columns: ReplyColumns) -> None:
        assert [] == columns.failures
        for reply in zip(columns.ids, columns.payloads, strict=True):
            self.replies.put_nowait(reply)

    def call(self, actor: ActorAddress, action: str = "change") -> int:
        self._calls += 1
        self.engine.woken().invoke(self._caller, [(self._calls, actor, action, "", b"", 0, None)])
        return self._calls

    async def turns(self, count: int) -> tuple[list[int], list[actors_pb2.StateUpdate]]:
        """The next turns that the host gets, and the states that came with them."""
        turns: list[int] = []
        states: list[actors_pb2.StateUpdate] = []
        while len(turns) < count:
            batch = await self.batches.get()
            turns += batch.turn
            states += batch.states
        return turns, states

    def value(self) -> PlainValue:
        entry = self.engine.replica.read(KEY)
        return None if entry is None else entry.value()


@pytest.fixture
async def bench() -> AsyncIterator[Bench]:
    made = Bench()
    async with asyncio.timeout(HANG_S):
        yield made
    made.pumping.cancel()
    made.engine.close()


async def test_large_state_is_encoded_in_a_thread_and_sent_before_the_turn(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    writers: list[int] = []
    usual = values.fill_value

    def write(message: values_pb2.Value, type_name: str, value: PlainValue) -> None:
        writers.append(threading.get_ident())
        usual(message, type_name, value)

    monkeypatch.setattr(values, "fill_value", write)
    bench.engine.replica.update(KEY, added(*ELEMENTS), ticket=None, wall_ms=1_000)
    bench.call(LIST)
    _, [state] = await bench.turns(1)

    assert [threading.get_ident()] != writers
    assert 1 == len(writers)
    assert ("ORSet", ELEMENTS) == values.plain_from_value(state.value)


async def test_large_turn_results_are_computed_in_a_thread_in_turn_order(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    workers: list[int] = []
    usual = OffloadedUpdate.work

    def work(update: OffloadedUpdate) -> None:
        workers.append(threading.get_ident())
        usual(update)

    monkeypatch.setattr(OffloadedUpdate, "work", work)
    calls = [bench.call(LIST) for _ in range(4)]
    turns, _ = await bench.turns(4)
    done = (added("first"), added(*ELEMENTS), [Operation("clear", ())], added("last"))
    batch = actors_pb2.HostBatch(
        turn=turns, payload=[b"1", b"2", b"3", b"4"], mutations=[values.mutations_to_bytes(each) for each in done]
    )
    await_it = bench.stream._take(bench.host, batch)
    assert await_it is not None
    await await_it

    assert [*zip(calls, (b"1", b"2", b"3", b"4"), strict=True)] == [await bench.replies.get() for _ in calls]
    assert 2 == len(workers)
    assert threading.get_ident() not in workers
    assert ("last",) == bench.value()


async def test_large_state_is_read_in_a_thread(bench: Bench) -> None:
    bench.engine.replica.update(KEY, added(*ELEMENTS), ticket=None, wall_ms=1_000)
    long, short = bench.call(LIST, "get"), bench.call(STOCK, "get")
    bench.engine.replica.update(KEY, added("later"), ticket=None, wall_ms=1_000)
    replies = dict([await bench.replies.get(), await bench.replies.get()])

    assert b"" == replies[short]
    assert ("ORSet", ELEMENTS) == values.plain_from_value(values_pb2.Value.FromString(replies[long]))
    assert 1 == len(bench.writers)
    assert threading.get_ident() not in bench.writers


async def test_reader_of_a_large_state_gets_the_disk_failure(bench: Bench) -> None:
    bench.engine.replica.update(KEY, added(*ELEMENTS), ticket=None, wall_ms=1_000)
    await bench.engine.committed()
    bench.engine.persisted(1 << 30, "no space left")
    told = await PendingCalls(bench.engine).invoke(LIST, "get", type_url="", payload=b"", timeout_ms=5_000, extra=None)
    assert isinstance(told, CallFailure)
    assert ErrorCode.STORAGE_FAILED is told.code
