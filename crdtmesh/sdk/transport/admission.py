"""Admission control: a client limits its calls in flight, and the others wait in the client.

Only a call that was never sent can fail as `not_applied`. Without a limit, the end of a burst would time out at the
node or on its way there, with the outcome `unknown`.
"""

import asyncio
import itertools
import math
from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Any, Final

from crdtmesh.common.lock_tickets import KEY_PREFIX, QUEUE_PREFIX
from crdtmesh.sdk.errors import CallError, CallTimeout
from crdtmesh.sdk.transport.multiplex import whole

ROUND_TRIPS_LEFT_MIN: Final = 3
"""A call that has waited at the in-flight limit is sent only if its remaining time covers this many recent round trips.

One would not be enough, because the next round trip may be longer than the recent ones.
"""

_ROUND_TRIP_MEMORY_S: Final = 5.0
"""How long the longest round trip counts as recent."""

REQUESTS_IN_FLIGHT_MAX: Final = 1_024
"""The limit of a client's unary requests. It fills a node's commits, and a node answers as many within a second."""

BULK_LIMITS: Final = ((32 * 1024, 8), (8 * 1024, 32), (2 * 1024, 128))
"""From each size in bytes, the separate limit of batches of rows or records, whose cost grows with their size."""

_BULK_METHODS: Final = ("State.UpdateMany", "Streams.Append")

COUNTED_S: Final = 2.0
"""How long a request counts toward the limit.

An older one waits for something else than its turn, such as a majority. It must not hold up local reads and writes.
"""

_RECOUNT_S: Final = COUNTED_S / 8

_KEYED_METHODS: Final = frozenset({"State.Get", "State.Update", "State.CompareAndSet"})

LIMITED_METHODS: Final = _KEYED_METHODS | {
    *("State.Swap", "State.UpdateMany", "State.Delete", "State.List", "State.Select", "Streams.Append", "Streams.Read"),
    *("Actors.Invoke", "Actors.Publish", "Actors.Schedule", "Actors.Spawn", "Actors.Stop", "Actors.Delete"),
}
"""The unary methods that programs call in bursts. Long polls, cancellations and administration are never limited."""


class Admission:
    """The calls that wait at an in-flight limit, first in, first out.

    Args:
        limit: the most calls in flight.
        in_flight: returns their number. Call `admit` whenever it has fallen.
    """

    def __init__(self, limit: int, in_flight: Callable[[], int]) -> None:
        self._limit = limit
        self._in_flight = in_flight
        self.waiters: deque[asyncio.Future[None]] = deque()
        self._admitted = 0  # the former waiters whose tasks have not resumed yet
        # The longest recent round trip, and when it ended.
        self._round_trip_s = 0.0
        self._round_trip_at = -math.inf

    @property
    def has_room(self) -> bool:
        """Whether one more call may be made at once."""
        return not (self.waiters or self._admitted) and self._in_flight() < self._limit

    async def room(self, deadline: float) -> None:
        """Waits until another call may be made. The caller must make it without a further `await`.

        Raises:
            CallTimeout: the deadline has passed, or is so near that the call would probably end as `unknown`.
        """
        if self.has_room:
            return
        loop = asyncio.get_running_loop()
        queued_at, waiter = loop.time(), loop.create_future()
        self.waiters.append(waiter)
        try:
            async with asyncio.timeout_at(deadline):
                await waiter
        except TimeoutError:
            pass
        else:
            now = loop.time()
            # A call that has most of its time left is always sent, because the slow calls may have had other actions.
            if deadline - now > min(ROUND_TRIPS_LEFT_MIN * self._round_trip_s, now - queued_at):
                return
        finally:
            if waiter.done() and not waiter.cancelled() and waiter.exception() is None:
                self._resumed(loop)
        message = (
            f"not sent, because it waited too long behind this client's other calls ({self._limit} may be in flight); "
            "pass a longer timeout=, or make fewer calls at once"
        )
        raise CallTimeout(message, outcome="not_applied")

    def _resumed(self, loop: asyncio.AbstractEventLoop) -> None:
        self._admitted -= 1
        if self.waiters and not self._admitted:
            loop.call_soon(self.admit)  # passes on the slots that were not used

    def admit(self) -> None:
        """Admits as many waiters as there is room for."""
        while self.waiters and self._in_flight() + self._admitted < self._limit:
            waiter = self.waiters.popleft()
            if not waiter.done():
                waiter.set_result(None)
                self._admitted += 1

    def measure(self, sent_at: float, now: float) -> None:
        """Records a round trip. That is needed only while there are waiters."""
        if now - sent_at >= self._round_trip_s or now - self._round_trip_at > _ROUND_TRIP_MEMORY_S:
            self._round_trip_s, self._round_trip_at = now - sent_at, now

    def refuse(self, error: CallError) -> None:
        """Fails all waiters with this error."""
        while self.waiters:
            if not (waiter := self.waiters.popleft()).done():
                waiter.set_exception(error)


class RequestLimit:
    """The limit of a client's unary requests of the `LIMITED_METHODS`. Times are on the event loop's clock."""

    def __init__(self, limit: int) -> None:
        self._numbers = itertools.count(1)
        self._sent_at: OrderedDict[int, float] = OrderedDict()
        self._admission = Admission(limit, self._sent_at.__len__)
        self._is_recount_due = False

    @property
    def has_room(self) -> bool:
        """Whether any request may be sent at once."""
        return self._admission.has_room

    def must_wait(self, method: str, request: Any) -> bool:
        """Whether a request has to wait for `room`. Those of locks never do, because a late renewal loses the lock."""
        if method not in LIMITED_METHODS or self.has_room:
            return False
        return not (method in _KEYED_METHODS and whole(request).key.key.startswith((KEY_PREFIX, QUEUE_PREFIX)))

    async def room(self, deadline: float) -> None:
        """See `Admission.room`."""
        if not self._is_recount_due:
            self._recount()
        await self._admission.room(deadline)

    def begin(self, now: float) -> int:
        """Counts a request, and returns its number for `end`."""
        number = next(self._numbers)
        self._sent_at[number] = now
        return number

    def end(self, number: int, sent_at: float, clock: Callable[[], float]) -> None:
        """Stops counting a request that has been answered, has failed or was cancelled. The number 0 is ignored."""
        self._sent_at.pop(number, None)
        if number and self._admission.waiters:
            self._admission.measure(sent_at, clock())
            self._admission.admit()

    def _recount(self) -> None:
        """Stops counting the requests that are older than `COUNTED_S`, and repeats that while there is no room."""
        loop = asyncio.get_running_loop()
        while self._sent_at and next(iter(self._sent_at.values())) <= loop.time() - COUNTED_S:
            self._sent_at.popitem(last=False)
        self._admission.admit()
        self._is_recount_due = not self._admission.has_room
        if self._is_recount_due:
            loop.call_later(_RECOUNT_S, self._recount)


class RequestLimits:
    """All limits of a client's unary requests. Batches have their own, so that they do not hold up small requests."""

    def __init__(self) -> None:
        self._small = RequestLimit(REQUESTS_IN_FLIGHT_MAX)
        self._bulk = [(bytes_min, RequestLimit(limit)) for bytes_min, limit in BULK_LIMITS]

    def of(self, method: str, request: Any) -> RequestLimit:
        """Returns the limit toward which a request counts."""
        if method not in _BULK_METHODS:
            return self._small
        size_bytes = request.ByteSize()
        return next((limit for bytes_min, limit in self._bulk if size_bytes >= bytes_min), self._small)
