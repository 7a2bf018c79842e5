"""Flow control for the events of a projection: how many may wait in its mailbox or at its host.

Calls queue behind those events. So the window holds about `AHEAD_NS` of handler time, and the rest of a backlog stays
in the sources' histories. A handler's time is the interval between two of the host's messages, if the event was already
waiting at the first. That leaves out the round trip to the host, the commit, and the wait for earlier calls.
"""

from typing import Final

AHEAD_NS: Final = 100_000_000
"""The handler time that a projection's waiting events may take. It is what a call waits while there is a backlog."""

SIZE_MIN: Final = 2
"""The window of a new or slow projection. With two events, the next is at the host when the first ends."""

SIZE_MAX: Final = 256
"""The window of a fast projection. Each write of its state embeds the offsets that no majority has confirmed yet."""

# While events wait for the window, each result widens it by this many, so it quadruples with each round trip.
_GROWTH: Final = 3


class EventWindow:
    """The window of one activation.

    Attributes:
        is_awaited: further events wait for it.
    """

    def __init__(self) -> None:
        self.is_awaited = False
        self._size = SIZE_MIN
        self._message_ns = 0
        self._since_ns = 0
        self._busy_ns = 0
        self._count = 0

    def size(self) -> int:
        """Returns how many events may be waiting. Call it between the host's messages, whose results share a time."""
        if self._size * self._busy_ns > AHEAD_NS * self._count:
            self._size = max(SIZE_MIN, AHEAD_NS * self._count // self._busy_ns)
        self._busy_ns = self._count = 0
        return self._size

    def begin_message(self, now_ns: int) -> bool:
        """Records when the host has answered any turn. Returns False if it has already answered one at that time."""
        if now_ns == self._message_ns:
            return False
        self._since_ns, self._message_ns = self._message_ns, now_ns
        return True

    def record_event(self, queued_ns: int) -> None:
        """Records that the host's latest message ends an event that has waited since `queued_ns`."""
        if self.is_awaited:
            self._size = min(self._size + _GROWTH, SIZE_MAX)
        if queued_ns <= self._since_ns:
            self._busy_ns += self._message_ns - self._since_ns
            self._count += 1
            self._since_ns = self._message_ns
