"""Congestion control for the ballots of registers.

A thousand requests at once make a round trip longer than the longest backoff, so rivals keep preempting each other.
"""

from collections import deque
from typing import Final, NamedTuple

from crdtmesh.runtime.model.objects import Activation
from crdtmesh.runtime.model.phases import Phase

# A program with up to this many requests in flight never waits for the window.
_SIZE_MIN: Final = 64

# An answer is late if it takes this many times as long as the quickest of its burst.
_LATE_FACTOR: Final = 4


class QueuedRequest(NamedTuple):
    """A request that waits for the window. Without the window, it would have timed out at `deadline_ns`."""

    activation: Activation
    deadline_ns: int


class BallotWindow:
    """Limits the requests in flight. The limit grows by one with each prompt answer, and shrinks with a late one.

    An activation is queued once, so `activations_max` bounds the queue.
    """

    def __init__(self) -> None:
        self._size = _SIZE_MIN
        self._quickest_ns = 0
        self._answered_ns = 0
        self._in_flight: set[Activation] = set()
        self._queued: deque[QueuedRequest] = deque()

    def admits(self, activation: Activation, deadline_ns: int) -> bool:
        """Returns whether an activation may request its ballot now. Otherwise `ended` returns it later."""
        if activation not in self._in_flight and len(self._in_flight) >= self._size:
            self._queued.append(QueuedRequest(activation, deadline_ns))
            return False
        self._in_flight.add(activation)
        return True

    def answered(self, now_ns: int) -> None:
        """Records that a majority has answered a request."""
        self._answered_ns = now_ns

    def failed(self, activation: Activation) -> list[QueuedRequest]:
        """Returns the whole queue if no request was answered while this one was in flight, and otherwise nothing.

        Such silence means that the majority is missing, not busy. The queued requests would then fail one window after
        another, each after a full timeout.
        """
        if activation not in self._in_flight or self._answered_ns > activation.claim.asked_ns:
            return []
        released = [each for each in self._queued if each.activation.phase is not Phase.COLD]
        self._queued.clear()
        self._in_flight.update([each.activation for each in released])
        return released

    def ended(self, activation: Activation, now_ns: int) -> list[Activation]:
        """Ends a request, and returns the activations that may ask now."""
        if activation not in self._in_flight:
            return []
        self._in_flight.remove(activation)
        self._resize(now_ns - activation.claim.asked_ns)
        admitted: list[Activation] = []
        while self._queued and len(self._in_flight) < self._size:
            if (waiting := self._queued.popleft().activation).phase is not Phase.COLD:
                self._in_flight.add(waiting)
                admitted.append(waiting)
        return admitted

    def _resize(self, took_ns: int) -> None:
        self._quickest_ns = min(self._quickest_ns or took_ns, took_ns)
        if self._queued:
            is_prompt = took_ns <= _LATE_FACTOR * self._quickest_ns
            self._size = self._size + 1 if is_prompt else max(_SIZE_MIN, self._size - 1)
        elif not self._in_flight:
            self._size = _SIZE_MIN
            self._quickest_ns = 0
