"""Unary calls in flight are batched before the cores are driven."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence

import pytest

from crdtmesh.edge.access import Access
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import BATCHING_ABOVE, Engine
from crdtmesh.identity.tokens import TokenEntry, hash_of
from crdtmesh.persistence.base import StoreWrite
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure, TurnColumns
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from tests.unit.crdtmesh.replication.mesh import after_load

ECHO = ActorAddress("shops", "echo")


class Bench:
    """An engine with one host, whose turns are answered when the test says so."""

    def __init__(self) -> None:
        replica = after_load(
            Replica(ReplicationOptions(), node="a", replica_id=bytes(16), rng=random.Random(1), now_ns=0, wall_ms=1)
        )
        runtime = Runtime(
            RuntimeOptions(),
            placement=Placement("a", b"key"),
            replica=replica,
            encode_state=lambda name, value: b"",
            now_ns=0,
        )
        runtime.upgrade.latch()
        self.engine = Engine(replica, runtime, write=self._write, send=lambda peer, channel, payload: True)
        self.pending = PendingCalls(self.engine)
        self.batches: list[list[int]] = []
        self.host = self.engine.open_host(self, [ActorDefinition(address=ECHO, actions=frozenset({"echo"}))])

    def deliver_turns(self, columns: TurnColumns) -> None:
        self.batches.append(list(columns.turns))

    def deliver_notice(self, message: str) -> None:
        raise AssertionError(message)

    def call(self, *, timeout_ms: int = 60_000) -> asyncio.Task[object]:
        return asyncio.ensure_future(
            self.pending.invoke(ECHO, "echo", type_url="t", payload=b"p", timeout_ms=timeout_ms, extra=None)
        )

    async def turns(self, count: int) -> None:
        """Lets loop iterations pass."""
        for _ in range(count):
            await asyncio.sleep(0)

    def _write(self, seq: int, records: Sequence[StoreWrite]) -> None:
        raise AssertionError("an echo writes nothing")


@pytest.fixture
async def bench() -> Bench:
    made = Bench()
    await made.engine.flushed()
    return made


async def test_few_unary_calls_are_dispatched_in_the_same_loop_iteration(bench: Bench) -> None:
    for number in range(BATCHING_ABOVE):
        bench.call()
        await bench.turns(3)
        assert [1] * (number + 1) == [len(batch) for batch in bench.batches]


async def test_many_unary_calls_are_batched_across_loop_iterations(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = [bench.call() for _ in range(BATCHING_ABOVE)]
    await bench.turns(3)
    before = len(bench.batches)
    loop = asyncio.get_running_loop()
    now = loop.time()
    with monkeypatch.context() as stopped:
        stopped.setattr(loop, "time", lambda: now)
        for _ in range(10):
            calls.append(bench.call())
            await bench.turns(3)
        assert before == len(bench.batches)
    await bench.engine.flushed()
    assert [10] == [len(batch) for batch in bench.batches[before:]]

    turns = [turn for batch in bench.batches for turn in batch]
    bench.engine.host_answered(bench.host, [(turn, "t", b"p", ()) for turn in turns], ())
    assert [("t", b"p")] * len(calls) == await asyncio.gather(*calls)
    assert 0 == bench.engine.single_calls


async def test_call_beside_many_long_polls_is_dispatched_without_a_delay(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    loop = asyncio.get_running_loop()
    now = loop.time()
    with monkeypatch.context() as stopped:
        stopped.setattr(loop, "time", lambda: now)
        polls = [
            asyncio.ensure_future(bench.pending.job_changed("job", None, timeout_ms=60_000, is_long_poll=True))
            for _ in range(BATCHING_ABOVE + 4)
        ]
        await bench.turns(3)
        call = bench.call()
        await bench.turns(3)
        assert [1] == [len(batch) for batch in bench.batches]
    assert len(polls) == bench.engine.long_polls
    assert 1 == bench.engine.single_calls

    for each in (call, *polls):
        each.cancel()
    await asyncio.gather(call, *polls, return_exceptions=True)
    assert 0 == bench.engine.long_polls
    assert 0 == bench.engine.single_calls


async def test_cancelled_call_no_longer_counts_as_in_flight(bench: Bench) -> None:
    calls = [bench.call() for _ in range(BATCHING_ABOVE + 1)]
    await bench.turns(1)
    assert BATCHING_ABOVE + 1 == bench.engine.single_calls
    for call in calls:
        call.cancel()
    await asyncio.gather(*calls, return_exceptions=True)
    assert 0 == bench.engine.single_calls


async def test_call_in_flight_is_listed_with_its_caller(bench: Bench) -> None:
    token = TokenEntry(name="shop", role="client", hash=hash_of("word"), expires_s=4_000_000_000)
    access = Access("c", is_open=False, tokens=lambda: {token.hash: token})
    access.enter("http/invoke", is_local=False, authorization="Bearer word")
    bench.call()
    await bench.engine.flushed()

    [call], count = bench.engine.woken().reports.open_calls(10)
    assert ("client/shop", ECHO, "running", 1) == (
        bench.engine.caller_names.of(call.cause),
        call.actor,
        call.phase,
        count,
    )
    bench.engine.host_answered(bench.host, [(bench.batches[0][0], "t", b"p", ())], [])
    await bench.engine.flushed()
    assert ([], 0) == bench.engine.woken().reports.open_calls(10)


async def test_a_call_that_outlasts_its_node_is_unknown(bench: Bench) -> None:
    call = bench.call()
    await bench.engine.flushed()
    bench.pending.give_up()
    failure = await call
    assert isinstance(failure, CallFailure)
    assert (ErrorCode.DRAINING, Outcome.UNKNOWN) == (failure.code, failure.outcome)
    assert 0 == bench.engine.single_calls
