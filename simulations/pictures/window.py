"""Time window of a drawing: which part of a run it shows."""

import re
from dataclasses import dataclass
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.pictures.picture import Arrow, Picture

BEFORE: Final = 0.25
"""Share of the window that precedes the call or instant of interest."""

ARROWS_MAX: Final = 1_500
"""More arrows than this would hide each other."""


@dataclass(frozen=True, slots=True)
class Window:
    """An interval of virtual nanoseconds."""

    begin_ns: int
    end_ns: int

    def meets(self, begin_ns: int, end_ns: int) -> bool:
        """Whether an interval, or an instant, is at least partly inside."""
        return begin_ns <= self.end_ns and end_ns >= self.begin_ns


def window_of(picture: Picture, around: str | None, seconds: float | None) -> Window:
    """Returns the time window that the command's options select.

    Args:
        picture: the drawable content of the whole run.
        around: `7` for call 7, or `12.5s` for an instant. None selects the first call that violated a guarantee, or the
            whole run if there is no such call.
        seconds: the window's width. None means 4 s around a call or instant, and otherwise the whole run.

    Raises:
        ValueError: there is no such call, or `around` is neither a call number nor a time.
    """
    if around is None:
        broken = picture.broken()
        if not broken:
            return _clipped(picture, 0, int(seconds * SECOND_NS) if seconds else picture.end_ns)
        centre_ns = broken[0].begin_ns
    elif re.fullmatch(r"\d+(\.\d+)?s", around):
        centre_ns = int(float(around[:-1]) * SECOND_NS)
    elif around.isdigit():
        begins = [operation.begin_ns for operation in picture.operations if operation.number == int(around)]
        if not begins:
            raise ValueError(f"no call {around} in this trace; it has {len(picture.operations)} calls")
        centre_ns = begins[0]
    else:
        raise ValueError(f"expected the number of a call, or seconds such as 12.5s, got {around!r:.64}")
    width_ns = int((seconds or 4.0) * SECOND_NS)
    return _clipped(picture, centre_ns - int(BEFORE * width_ns), width_ns)


def arrows_in(picture: Picture, window: Window, most: int) -> tuple[list[Arrow], int]:
    """Returns the messages to draw and the number omitted. Keeps those nearest to the violating call, or the start."""
    inside = [arrow for arrow in picture.arrows if window.meets(arrow.sent_ns, arrow.came_ns or arrow.sent_ns)]
    centre_ns = window.begin_ns
    for operation in picture.broken():
        if window.meets(operation.begin_ns, operation.begin_ns):
            centre_ns = operation.begin_ns
            break
    nearest = sorted(inside, key=lambda arrow: abs(arrow.sent_ns - centre_ns))[:most]
    return sorted(nearest, key=lambda arrow: arrow.sent_ns), len(inside) - len(nearest)


def _clipped(picture: Picture, begin_ns: int, width_ns: int) -> Window:
    begin_ns = max(0, min(begin_ns, picture.end_ns - width_ns))
    return Window(begin_ns, max(begin_ns + 1, min(picture.end_ns, begin_ns + width_ns)))
