"""A host that is behind: it skips expired and cancelled calls, and reports the turns that it has started."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import pytest

from crdtmesh.sdk import Context, System, action
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.turns import Turns
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from tests.unit.crdtmesh.sdk.host_double import gates, running

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node


class BlockingHost:
    """The turns of a host whose handler blocks for a second of a fake clock."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now_s = time.monotonic()
        self.runs = 0
        system = System("shop")

        @system.actor("till")
        class Till:
            @action
            def work(_, ctx: Context) -> None:  # noqa: N805 - `self` is the host
                self.runs += 1
                self.now_s += 1

        with monkeypatch.context() as patch:
            patch.setattr(asyncio.get_running_loop(), "time", lambda: self.now_s)
            self.turns = Turns(system, {"till": Till()}, HostCalls("127.0.0.1:1"), answered=lambda: None)
        till = pb.Binding(handle=1, actor=actor_pb2.ActorId(system="shop", name="till"))
        self.turns.accept(pb.TurnBatch(bindings=[till, pb.Binding(handle=1, action="work")]))

    def accept(self, *turns: int, timeout_ms: int, arrived_s: float | None = None, is_queued: bool = False) -> None:
        ones = [1] * len(turns)
        batch = pb.TurnBatch(turn=turns, actor=ones, action=ones, timeout_ms=[timeout_ms] * len(turns))
        if is_queued:
            batch.extras.extend(pb.TurnExtra(turn=turn, is_queued=True) for turn in turns)
        self.turns.accept(batch, arrived_s)

    def run(self) -> list[int]:
        """Starts all turns, and returns those that failed."""
        while self.turns.has_more:
            self.turns.run()
        return [failure.turn for batch in self.turns.answers.take_batches() for failure in batch.failures]


async def test_call_that_expires_behind_blocking_turns_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    host = BlockingHost(monkeypatch)
    host.accept(1, 2, 3, 4, timeout_ms=1_500)

    assert [3, 4] == host.run()
    assert 2 == host.runs


async def test_blocking_turn_ends_the_part_so_that_its_result_is_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    host = BlockingHost(monkeypatch)
    host.accept(1, 2, 3, timeout_ms=0)
    host.turns.run()

    assert 2 == host.turns.unstarted_count


@pytest.mark.parametrize(("is_queued", "runs"), [(False, 0), (True, 1)])
async def test_timeout_counts_from_the_arrival_except_for_durable_work(
    monkeypatch: pytest.MonkeyPatch, is_queued: bool, runs: int
) -> None:
    host = BlockingHost(monkeypatch)
    host.accept(1, timeout_ms=1_000, arrived_s=host.now_s - 2, is_queued=is_queued)
    host.run()

    assert runs == host.runs
    await host.turns.close()


async def test_turn_is_skipped_if_a_batch_that_was_read_ahead_cancels_it(monkeypatch: pytest.MonkeyPatch) -> None:
    host = BlockingHost(monkeypatch)
    host.turns.skip([1, 99])
    host.accept(1, 2, timeout_ms=0)

    assert [1] == host.run()
    host.turns.accept(pb.TurnBatch(cancelled=[1, 99]))
    assert not host.turns._cancelled


async def test_host_reports_suspended_and_queued_turns_when_it_is_asked(node: Node) -> None:
    async with running(node) as host:
        gates["door"] = asyncio.Event()
        await host.send(("echo", "wait", "door"), ("echo", "say", "later"), wants_report=True)

        report = await host.stream.next()
        assert 2 == report.started
        assert not report.turn
        gates["door"].set()
