"""The window of a stream, on a model of a line with a queue."""

from collections import deque
from typing import NamedTuple

import pytest

from crdtmesh.node.remote.line_window import WINDOW_BYTES_MIN, LineWindow, Segment


class Drained(NamedTuple):
    share_of_line: float
    longest_wait_s: float


def drain(window: LineWindow, bytes_per_s: float, round_trip_s: float, *, start_s: float = 0.0) -> Drained:
    """Sends a minute's worth of the line as fast as the window allows."""
    now_s = free_s = start_s
    left_bytes, longest_wait_s = 60 * bytes_per_s, 0.0
    segments: deque[tuple[float, Segment]] = deque()
    while left_bytes > 0:
        if window.is_full:
            now_s, segment = segments.popleft()
            window.acknowledged(segment, now_s=now_s)
            continue
        size_bytes = window.segment_bytes
        left_bytes -= size_bytes
        free_s = max(free_s, now_s) + size_bytes / bytes_per_s
        longest_wait_s = max(longest_wait_s, free_s - now_s)
        if segment := window.wrote(size_bytes, started_s=now_s):
            segments.append((free_s + round_trip_s, segment))
    return Drained(60 / (free_s - start_s), longest_wait_s)


@pytest.mark.parametrize("bytes_per_s", [8_000, 32_000, 1_000_000, 10_000_000])
@pytest.mark.parametrize("round_trip_s", [0.001, 0.1, 0.8])
def test_backlog_fills_the_line_and_delays_no_ping_beyond_its_timeout(bytes_per_s: int, round_trip_s: float) -> None:
    drained = drain(LineWindow(round_trip_s), bytes_per_s, round_trip_s)

    assert drained.share_of_line > 0.85
    assert drained.longest_wait_s < 3


def test_trickle_of_calls_does_not_enlarge_the_window() -> None:
    window = LineWindow(0.01)

    for second in range(600):
        if segment := window.wrote(500, started_s=second):
            window.acknowledged(segment, now_s=second + 0.01)

    assert WINDOW_BYTES_MIN == window.size_bytes
