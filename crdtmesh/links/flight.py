"""Limits the bytes of pushes and bulk data that are on their way to one peer.

Requests share the connection with them, and wait behind all that is in the sockets' and routers' buffers. The window is
what the line has delivered within one *target* time, so a round trip takes about that long, whatever the line's speed.
A ping follows each *step* of the window, and its pong acknowledges all that was written before it.

Requests do not wait for the window, so a crowd of them can fill the line and shrink the window to its minimum. But a
voter confirms a write only after its push has arrived. So while pushes wait behind a crowd, the window has a larger
minimum.

Used by `session` only.
"""

from collections import deque
from typing import Final

TARGET_NS: Final = 600_000_000
"""Well below the round trip of 1.5 s at which a lease is lost."""

_BURST_NS: Final = 50_000_000
"""The window is at least twice what arrived within this time. A delay with another cause thus cannot close it."""

_FIRST_BYTES: Final = 8 * 1024
_FRAGMENT_BYTES_MIN: Final = 1024
"""A window holds at least two such fragments, so each peer keeps 2 KiB in flight on the slowest line."""

_STEP_BYTES_MAX: Final = 32 * 1024
"""A window falls no lower than twice what one pong acknowledges. With larger steps, a large one would take minutes."""

_CROWD_BYTES: Final = 24 * 1024
"""More requests in flight are a crowd, beside which pushes get a window of this size.

Requests that use 70 % of a line of 120 kbit/s stay below it. The window does not grow with the crowd, because pushes
would then double the load, and the delay would grow without bound.
"""


class Flight:
    """The window of one link. It doubles in each round trip below the target, and an idle link keeps it."""

    __slots__ = (
        "_acknowledged",
        "_history",
        "_marked",
        "_marks",
        "_requests",
        "_requests_acknowledged",
        "_shortest_ns",
        "_written",
        "window_bytes",
    )

    def __init__(self) -> None:
        self.window_bytes = _FIRST_BYTES
        self._written = self._marked = self._acknowledged = 0
        self._requests = self._requests_acknowledged = 0
        self._shortest_ns = 4 * TARGET_NS
        # For each unanswered ping, its token, its time, and the paced bytes and requests' bytes written before it.
        self._marks: deque[tuple[int, int, int, int]] = deque()
        # For each pong within the target time, its time, and the bytes acknowledged before it.
        self._history: deque[tuple[int, int]] = deque()

    @property
    def is_open(self) -> bool:
        """Whether more may be written. It is True if no pong is awaited, because nothing else would open the window."""
        return self._written - self._acknowledged < self.window_bytes or not self._marks

    @property
    def is_outweighed(self) -> bool:
        """Whether a crowd of requests is in flight, and few paced bytes. Waiting pushes then open the window."""
        return self._written - self._acknowledged < _CROWD_BYTES < self._requests - self._requests_acknowledged

    @property
    def step_bytes(self) -> int:
        """The size of a frame, and the distance between two pings."""
        return min(self.window_bytes // 4, _STEP_BYTES_MAX)

    @property
    def fragment_bytes(self) -> int:
        """The size of a message that holds up the line only briefly. A power of two, so that peers can share it."""
        return max(1 << (self.step_bytes // 8).bit_length(), _FRAGMENT_BYTES_MIN)

    def wrote(self, size_bytes: int, token: int, now_ns: int) -> bool:
        """Records written messages. Returns True if a ping with this token must follow them."""
        self._written += size_bytes
        if self._written - self._marked < self.step_bytes:
            return False
        self._marked = self._written
        if not self._marks:  # no pong has covered the earlier requests, which may have arrived long ago
            self._requests_acknowledged = self._requests
        self._marks.append((token, now_ns, self._written, self._requests))
        return True

    def wrote_requests(self, size_bytes: int) -> None:
        """Records written messages that do not wait for the window."""
        self._requests += size_bytes

    def answered(self, token: int, now_ns: int) -> None:
        """Handles a pong, which also answers all earlier pings."""
        mark = None
        while self._marks and (token - self._marks[0][0]) & 0xFFFFFFFF < 1 << 31:
            mark = self._marks.popleft()
        if mark is None:
            return
        self._history.append((now_ns, self._acknowledged))
        _, sent_ns, self._acknowledged, self._requests_acknowledged = mark
        self._shortest_ns = min(self._shortest_ns, now_ns - sent_ns)
        target_ns = max(TARGET_NS, self._shortest_ns * 5 // 4)  # a satellite's round trip is no queue
        while self._history[0][0] < now_ns - target_ns:
            self._history.popleft()
        delivered = self._acknowledged - self._history[0][1]
        if now_ns - sent_ns <= target_ns:
            self.window_bytes = max(self.window_bytes, delivered)
        else:
            burst = self._acknowledged - next(before for at_ns, before in self._history if at_ns >= now_ns - _BURST_NS)
            self.window_bytes = max(min(self.window_bytes, delivered), 2 * burst, 2 * _FRAGMENT_BYTES_MIN)
