"""Lets a burst of named readers arrive first, and then starts them in groups that share a commit.

gRPC accepts one call at a time, so another client's call would otherwise wait for the starts of all readers before it.
"""

import asyncio
from collections import deque
from typing import Final, NamedTuple

GROUP_SIZE: Final = 50
"""So many readers start without waiting. Further groups follow at intervals of `PAUSE_S`."""

PAUSE_S: Final = 0.1

# A burst is more than a group within this time.
_BURST_S: Final = 0.5

# A burst is over when at most this many readers arrive in a pause. That is more than a node can keep starting, because
# otherwise steady arrivals would prolong a burst forever, and each new subscription would miss its first seconds.
_QUIET_ARRIVALS_MAX: Final = GROUP_SIZE // 2

WAIT_S_MAX: Final = 4.0
"""A reader that has waited for this long starts in any case, so that steady arrivals cannot hold it back."""


class _Waiter(NamedTuple):
    topic: str
    until_s: float
    admitted: asyncio.Event


class ReaderStarts:
    """The readers that wait for their start. gRPC's limit on open calls bounds them."""

    def __init__(self) -> None:
        self._waiting: deque[_Waiter] = deque()
        self._capacity = GROUP_SIZE
        self._arrivals = 0

    async def admit(self, topic: str) -> None:
        """Waits until a reader may start."""
        loop = asyncio.get_running_loop()
        self._arrivals += 1
        if self._capacity == GROUP_SIZE:
            loop.call_later(_BURST_S, self._next_group)
        if self._capacity:
            self._capacity -= 1
            return
        waiter = _Waiter(topic, loop.time() + WAIT_S_MAX, asyncio.Event())
        self._waiting.append(waiter)
        await waiter.admitted.wait()

    async def admit_readers_of(self, topic: str) -> None:
        """Starts a topic's waiting readers now, so that a message which was sent after them is stored for them."""
        readers = [waiter for waiter in self._waiting if waiter.topic == topic]
        for waiter in readers:
            waiter.admitted.set()
        if readers:
            await asyncio.sleep(0)

    def _next_group(self) -> None:
        loop, waiting = asyncio.get_running_loop(), self._waiting
        count = 0 if self._arrivals > _QUIET_ARRIVALS_MAX else GROUP_SIZE
        self._arrivals = 0
        if not waiting:
            self._capacity = GROUP_SIZE
            return
        while waiting and (count > 0 or waiting[0].until_s <= loop.time()):
            waiting.popleft().admitted.set()
            count -= 1
        loop.call_later(PAUSE_S, self._next_group)
