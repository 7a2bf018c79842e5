"""The backlog of a `Multiplex.Unary` stream, bounded by time.

A timeout counts from a request's arrival. If the node only stopped reading when it is busy, requests would age unseen
in the socket, and the node would spend itself on those that have expired. So it reads ahead, serves the backlog in
parts between which the event loop runs, and refuses what cannot end in time (`queue_times`).
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, deque
from collections.abc import Awaitable, Iterable
from typing import Any, Final, NamedTuple, Protocol

from crdtmesh.runtime.model.queue_times import CALM_NS, CHECK_NS, Pace, QueueStats, Shedder, refusal_message

BYTES_MAX: Final = 32 * 1024 * 1024
"""The memory of one stream's backlog, about 100,000 small requests. Above it, the stream is not read."""

_REQUEST_OVERHEAD_BYTES: Final = 300

# The requests that are served in one loop iteration. Within these bounds, they are as many as take `CHECK_NS`.
_PART_MIN: Final = 4
_PART_INITIAL: Final = 64
_PART_MAX: Final = 1_024

_TIMED_MAX: Final = 16

_MS_NS: Final = 1_000_000


class Request(NamedTuple):
    """A call that has been read. `timeout_ms` is 0 if it has none, and `content` is opaque to the queue."""

    number: int
    timeout_ms: int
    size_bytes: int
    content: Any


class Server(Protocol):
    """The stream whose requests wait."""

    def is_serving(self, number: int) -> bool:
        """Whether a request has started and not ended."""

    def wait_for_room(self) -> Awaitable[None] | None:
        """Returns None if more requests can be served, and otherwise an awaitable that ends when they can."""

    def serve(self, requests: list[tuple[Request, int]]) -> None:
        """Starts requests, each with the milliseconds that it has left."""

    def refuse(self, numbers: list[int], message: str) -> None:
        """Fails requests as `not_applied`."""


class RequestQueue:
    """The requests of one stream that wait to be served.

    Args:
        server: the stream.
        stats: the node's statistics.
        reads_slowly: the transport needs several loop iterations for each message, as gRPC does.

    Attributes:
        is_idle: nothing waits, so the stream may serve up to `part_size` requests where it reads them.
        part_size: how many requests to serve before the event loop runs.
    """

    def __init__(self, server: Server, stats: QueueStats, *, reads_slowly: bool) -> None:
        self._server = server
        self._reads_slowly = reads_slowly
        self._loop = asyncio.get_running_loop()
        self._waiting: OrderedDict[int, tuple[Request, int]] = OrderedDict()  # with the time of arrival
        self._size_bytes = 0
        self._full_since_ns = 0
        self._has_work = asyncio.Event()
        self._has_room = asyncio.Event()
        self._shedder = Shedder(stats)
        self._pace = Pace()
        # How long a request takes once it has started, as for a slow disk. The first request of each part is timed.
        self._latency = Pace()
        self._timed: deque[tuple[int, int]] = deque(maxlen=_TIMED_MAX)
        self._active_ns = self._caught_up_ns = 0
        self._read_count = self._served_count = 0  # since the last catch-up
        self.is_idle = True
        self.part_size = _PART_INITIAL

    def __len__(self) -> int:
        return len(self._waiting)

    def __contains__(self, number: object) -> bool:
        return number in self._waiting

    def pause(self, served_count: int) -> None:
        """Makes further requests wait until the event loop has run, because the stream has served that many itself."""
        self._served_count += served_count
        self.is_idle = False
        self._has_work.set()

    def add(self, requests: Iterable[Request]) -> None:
        """Queues requests, or refuses them if the backlog is too long for their timeouts."""
        now_ns = self._now_ns()
        if now_ns > self._active_ns + CALM_NS and not self._waiting:
            self._pace, self._latency = Pace(), Pace()
        # After reading has paused, a request may have waited in the socket for as long.
        arrived_ns = self._full_since_ns or now_ns
        service_ns, item_ns = self._service_ns(), self._pace.item_ns
        refusal = _Refusal()
        for request in requests:
            self._read_count += 1
            if not self._refuses(request, arrived_ns, len(self._waiting) * item_ns + service_ns, now_ns, refusal):
                self._waiting[request.number] = request, arrived_ns
                self._size_bytes += request.size_bytes + _REQUEST_OVERHEAD_BYTES
        self._send(refusal, now_ns)
        self.pause(0)

    def remove(self, number: int) -> None:
        """Removes a request, if it waits."""
        if (found := self._waiting.pop(number, None)) is not None:
            request, _ = found
            self._size_bytes -= request.size_bytes + _REQUEST_OVERHEAD_BYTES

    @property
    def has_room(self) -> bool:
        """Whether more requests may be read."""
        return self._size_bytes < BYTES_MAX

    async def room(self) -> None:
        """Waits until more requests may be read."""
        while not self.has_room:
            self._full_since_ns = self._full_since_ns or self._now_ns()
            self._has_room.clear()
            await self._has_room.wait()

    async def run(self) -> None:
        """Serves the backlog until it is cancelled."""
        while True:
            await self._has_work.wait()
            await self._catch_up()
            while self._waiting:
                await self._serve_part()
            self._timed.clear()  # they would be timed until the next backlog
            self._has_work.clear()
            self.is_idle = True

    async def _serve_part(self) -> None:
        began_ns = self._now_ns()
        if (stall := self._server.wait_for_room()) is not None:
            await stall
        served_ns = self._now_ns()
        for number, started_ns in list(self._timed):
            if not self._server.is_serving(number):
                self._timed.remove((number, started_ns))
                self._latency.record(1, served_ns - started_ns)
        part = self._take_part(served_ns)
        if part:
            first, _ = part[0]
            self._timed.append((first.number, served_ns))
        self._server.serve(part)
        self._served_count += len(part)
        await asyncio.sleep(0)  # requests that run in tasks take their time here
        took_ns = self._now_ns() - served_ns
        if took_ns > CHECK_NS or len(part) == self.part_size:
            self.part_size = max(_PART_MIN, min(len(part) * CHECK_NS // max(1, took_ns), _PART_MAX))
        await self._catch_up()
        self._active_ns = self._now_ns()
        self._pace.record(len(part), self._active_ns - began_ns)

    def _take_part(self, now_ns: int) -> list[tuple[Request, int]]:
        """Removes the next requests to serve, with the milliseconds that each has left. Refuses those before them."""
        part: list[tuple[Request, int]] = []
        service_ns, refusal = self._service_ns(), _Refusal()
        oldest_ns = now_ns
        while self._waiting and len(part) < self.part_size:
            request, arrived_ns = next(iter(self._waiting.values()))
            self.remove(request.number)
            oldest_ns = min(oldest_ns, arrived_ns)
            if not self._refuses(request, arrived_ns, service_ns, now_ns, refusal):
                left_ms = request.timeout_ms - (now_ns - arrived_ns) // _MS_NS
                part.append((request, left_ms if request.timeout_ms else 0))
        self._send(refusal, now_ns)
        if now_ns - oldest_ns >= CHECK_NS:
            self._shedder.record_delay(now_ns - oldest_ns, now_ns)
        if self._size_bytes < BYTES_MAX // 2:
            self._full_since_ns = 0
        self._has_room.set()
        return part

    def _service_ns(self) -> int:
        """Returns how long a request takes once it has started. It is never 0, so that an expired one is refused."""
        return max(1, self._latency.item_ns)

    def _refuses(self, request: Request, arrived_ns: int, wait_ns: int, now_ns: int, refusal: _Refusal) -> bool:
        timeout_ns = request.timeout_ms * _MS_NS
        left_ns = arrived_ns + timeout_ns - now_ns
        if not timeout_ns or not self._shedder.is_too_late(
            wait_ns, left_ns=left_ns, timeout_ns=timeout_ns, now_ns=now_ns
        ):
            return False
        refusal.numbers.append(request.number)
        refusal.message = refusal.message or refusal_message("the node", wait_ns, left_ns)
        return True

    def _send(self, refusal: _Refusal, now_ns: int) -> None:
        if refusal.numbers:
            self._shedder.record_refusals(len(refusal.numbers), refusal.message, now_ns)
            self._server.refuse(refusal.numbers, refusal.message)

    async def _catch_up(self) -> None:
        """Gives a slow transport time to deliver, for as long as requests arrive far faster than they are served.

        Otherwise it would deliver about one message for each part, and the backlog would build up unseen.
        """
        began_ns = self._now_ns()
        period_ns = began_ns - self._caught_up_ns
        if not self._reads_slowly or period_ns < (CHECK_NS if self._waiting else 4 * CHECK_NS):
            return
        self._read_count = 0
        paused_ns = 0
        while paused_ns < CHECK_NS and self._read_count * period_ns >= 2 * self._served_count * paused_ns:
            await asyncio.sleep(0.001)
            paused_ns = self._now_ns() - began_ns
            if not self._read_count:
                break
        self._caught_up_ns, self._served_count = self._now_ns(), 0

    def _now_ns(self) -> int:
        return int(self._loop.time() * 1e9)


class _Refusal:
    """The requests that are refused together, and the message for the first of them."""

    def __init__(self) -> None:
        self.numbers: list[int] = []
        self.message = ""
