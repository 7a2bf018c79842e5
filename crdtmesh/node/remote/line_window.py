"""The window of one stream: how many bytes may be on their way to the other mesh. No I/O.

gRPC hands all that it gets to the kernel. On a slow line that queue takes minutes to drain, and the pings of both sides
wait in it until they time out. The window keeps the queue at about `QUEUE_S`, whatever the speed of the line.

Replies cannot measure the line, because they include the time of the handlers. Instead, a small request follows each
*segment* of the stream on the same connection. Its response shows that the segment has arrived, and how fast.
"""

from typing import Final, NamedTuple

QUEUE_S: Final = 1.0
"""Long enough to keep the line busy, and well below the 5 s after which a node gives up on a ping."""

ROUND_TRIP_S_MAX: Final = 2.0
"""A longer round trip was measured behind a queue, and must not enlarge the window."""

WINDOW_BYTES_MIN: Final = 16 << 10
"""Two seconds of a line of 64 kbit/s."""

WINDOW_BYTES_MAX: Final = 16 << 20

SEGMENTS: Final = 4
"""Segments in a window. The line stays busy with the others while one is being acknowledged."""


class Segment(NamedTuple):
    """A part of the stream that waits for its acknowledgement.

    Attributes:
        end: the number of bytes in the stream up to its end.
        unacknowledged_bytes: how many of them were not known to have arrived when it ended.
        started_s: when its first byte was written.
    """

    end: int
    size_bytes: int
    unacknowledged_bytes: int
    started_s: float


class LineWindow:
    """Follows the measured speed of the line. It at most doubles in a round trip, and shrinks at once."""

    def __init__(self, round_trip_s: float) -> None:
        self.size_bytes = WINDOW_BYTES_MIN
        self._delay_s = min(round_trip_s, ROUND_TRIP_S_MAX) + QUEUE_S
        self._written = 0
        self._acknowledged = 0
        self._segment_start = 0
        self._started_s = 0.0

    @property
    def segment_bytes(self) -> int:
        """How much to write at a time."""
        return self.size_bytes // SEGMENTS

    @property
    def is_full(self) -> bool:
        """Whether the next write must wait for an acknowledgement, of which one is then sure to be outstanding."""
        return self._segment_start > self._acknowledged and self._written - self._acknowledged >= self.size_bytes

    def wrote(self, size_bytes: int, *, started_s: float) -> Segment | None:
        """Records a write. Returns the segment that it completes, if any, which the caller must have acknowledged."""
        if self._written == self._segment_start:
            self._started_s = started_s
        self._written += size_bytes
        segment_bytes = self._written - self._segment_start
        if segment_bytes < self.segment_bytes:
            return None
        self._segment_start = self._written
        return Segment(self._written, segment_bytes, self._written - self._acknowledged, self._started_s)

    def acknowledged(self, segment: Segment, *, now_s: float) -> None:
        """Records that a segment has arrived. If the line was partly idle, this underestimates its speed."""
        self._acknowledged = max(self._acknowledged, segment.end)
        bytes_per_s = segment.unacknowledged_bytes / max(now_s - segment.started_s, 1e-6)
        wanted = min(int(bytes_per_s * self._delay_s), self.size_bytes + segment.size_bytes, WINDOW_BYTES_MAX)
        self.size_bytes = max(wanted, WINDOW_BYTES_MIN)
