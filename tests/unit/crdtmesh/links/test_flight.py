"""The window of a link, on a line with a fixed rate and round trip."""

from collections import deque

import pytest

from crdtmesh.links.flight import TARGET_NS, Flight

SECOND_NS = 1_000_000_000


class Line:
    """A sender that always has data. Pongs return once the line has carried what was written before their ping."""

    def __init__(self):
        self.flight, self.now_ns = Flight(), 0
        self._free_ns, self._token, self._pongs = 0, 0, deque()

    def run(self, duration_s, bytes_per_s, round_trip_s):
        """Returns the share of the line that was used, and the longest round trip, both in the second half."""
        half_ns, end_ns = (self.now_ns + duration_s * SECOND_NS // part for part in (2, 1))
        sent_bytes = longest_ns = 0
        while self.now_ns < end_ns:
            while self.flight.is_open:
                size = self.flight.step_bytes
                self._free_ns = max(self._free_ns, self.now_ns) + size * SECOND_NS // bytes_per_s
                sent_bytes += size if self.now_ns >= half_ns else 0
                if self.flight.wrote(size, self._token + 1, self.now_ns):
                    self._token += 1
                    self._pongs.append((self._token, self.now_ns, self._free_ns + int(round_trip_s * SECOND_NS)))
            token, sent_ns, self.now_ns = self._pongs.popleft()
            self.flight.answered(token, self.now_ns)
            longest_ns = max(longest_ns, self.now_ns - sent_ns) if sent_ns >= half_ns else 0
        return sent_bytes / (bytes_per_s * duration_s / 2), longest_ns


@pytest.mark.parametrize(("bytes_per_s", "round_trip_s"), [(15_000, 0.04), (100_000, 0.04), (12_500_000, 0.05)])
def test_window_fills_the_line_and_keeps_the_round_trip_near_its_target(bytes_per_s, round_trip_s):
    used, longest_ns = Line().run(20, bytes_per_s, round_trip_s)

    assert used > 0.9
    assert longest_ns < 1.5 * TARGET_NS


def test_round_trip_of_a_satellite_does_not_close_the_window():
    used, _ = Line().run(60, 1_000_000, 1.2)

    assert used > 0.9


def test_window_falls_when_the_line_slows():
    line = Line()
    line.run(4, 1_000_000, 0.04)

    _, longest_ns = line.run(240, 15_000, 0.04)

    assert longest_ns < 1.5 * TARGET_NS


def test_small_writes_that_never_fill_the_line_do_not_inflate_the_window():
    flight = Flight()
    before = flight.window_bytes
    for second in range(1_000):
        if flight.wrote(500, second, second * SECOND_NS):
            flight.answered(second, second * SECOND_NS + 40_000_000)

    assert before == flight.window_bytes


def test_pong_answers_earlier_pings_across_the_wrap_of_the_token():
    flight = Flight()
    for token in (0xFFFF_FFFE, 0xFFFF_FFFF, 0, 1):
        assert flight.wrote(flight.step_bytes, token, 0)
    assert not flight.is_open

    flight.answered(0xFFFF_FFFD, 1)
    assert not flight.is_open
    flight.answered(0, 1)
    assert flight.is_open
