"""The queues of updates under overload, on a fake clock."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import Mock

import pytest

from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.grpc_api.calls.tasks import companion
from crdtmesh.edge.grpc_api.server import request_queue
from crdtmesh.edge.grpc_api.server.request_queue import Request, RequestQueue
from crdtmesh.edge.grpc_api.state.large_updates import LargeUpdates
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.model.queue_times import QueueStats


class SlowStream:
    """A stream whose requests take 10 ms each."""

    def __init__(self) -> None:
        self.now_s = 1_000.0
        self.stats = QueueStats()
        self.queue = RequestQueue(self, self.stats, reads_slowly=False)
        self.left_ms: dict[int, int] = {}
        self.refused: list[int] = []
        self.sent = 0

    def is_serving(self, number: int) -> bool:
        return False

    def wait_for_room(self) -> None:
        return None

    def serve(self, requests: list[tuple[Request, int]]) -> None:
        self.left_ms.update((request.number, left_ms) for request, left_ms in requests)
        self.now_s += 0.01 * len(requests)

    def refuse(self, numbers: list[int], message: str) -> None:
        assert "overloaded" in message
        self.refused += numbers

    def send(self, count: int, timeout_ms: int) -> None:
        self.queue.add(Request(self.sent + number, timeout_ms, 10, None) for number in range(count))
        self.sent += count

    async def drain(self) -> None:
        while not self.queue.is_idle:  # noqa: ASYNC110 - each iteration serves one part
            await asyncio.sleep(0)


@pytest.fixture
async def stream(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[SlowStream]:
    slow = SlowStream()
    monkeypatch.setattr(RequestQueue, "_now_ns", lambda _: int(slow.now_s * 1e9))
    async with companion(slow.queue.run()):
        yield slow


@pytest.mark.parametrize("timeout_ms", [0, 3_100])
async def test_burst_that_fits_is_served_whole_and_in_order(stream: SlowStream, timeout_ms: int) -> None:
    stream.send(300, timeout_ms)
    await stream.drain()

    assert list(range(300)) == list(stream.left_ms)
    assert stream.stats.delay_ns(int(stream.now_s * 1e9)) > 2e9


async def test_request_is_served_with_the_time_that_it_has_left(stream: SlowStream) -> None:
    stream.send(100, 5_000)
    await stream.drain()

    assert 5_000 == stream.left_ms[0]
    assert 4_000 < stream.left_ms[99] < 4_100


async def test_lasting_overload_is_served_in_time_and_the_rest_refused(stream: SlowStream) -> None:
    began_s = stream.now_s
    while stream.now_s < began_s + 5:
        stream.send(int((stream.now_s - began_s) * 1_000) + 1 - stream.sent, 1_000)
        await asyncio.sleep(0)
    await stream.drain()

    assert stream.now_s < began_s + 6.1
    assert sum(left_ms >= 100 for left_ms in stream.left_ms.values()) >= 500
    assert list(range(stream.sent)) == sorted([*stream.left_ms, *stream.refused])
    assert len(stream.refused) == stream.stats.refused_count


async def test_cancelled_request_is_not_served(stream: SlowStream) -> None:
    stream.send(3, 1_000)
    stream.queue.remove(1)
    await stream.drain()

    assert [0, 2] == list(stream.left_ms)


async def test_reading_pauses_while_the_backlog_is_at_its_size_limit(
    stream: SlowStream, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(request_queue, "BYTES_MAX", 10_000)
    stream.send(200, 0)

    assert not stream.queue.has_room
    await stream.queue.room()
    assert 0 < len(stream.queue) < 40


async def test_large_updates_that_would_miss_their_timeout_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    computed: list[Any] = []

    async def precompute(update: Any) -> None:
        await asyncio.sleep(0)
        computed.append(update)

    monkeypatch.setattr("crdtmesh.edge.grpc_api.state.large_updates._now_ns", lambda: len(computed) * 100_000_000)
    large = LargeUpdates(Mock(runtime=Mock(queue_stats=QueueStats()), requests=Mock(precompute=precompute)))
    updates = [Mock(timeout_ms=1_000) for _ in range(30)]
    results = await asyncio.gather(*map(large.precompute, updates), return_exceptions=True)

    assert updates[:10] == computed
    assert {Outcome.NOT_APPLIED} == {result.outcome for result in results[10:] if isinstance(result, Failed)}
