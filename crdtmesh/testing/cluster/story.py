"""The story of a run: one line for each handler, outside call, failed call and fault."""

import re
import reprlib
from typing import Final, NamedTuple

from crdtmesh.common.terminal_text import visible
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS

FAULT: Final = "*"
"""Stands in place of a process's name in the lines of faults and repairs."""

_WHOLE_LINES_MAX: Final = 50
# What an excerpt shows around each fault and repair, and at the end.
_LINES_BEFORE: Final = 6
_LINES_AFTER: Final = 10
_LAST_LINES: Final = 10

_ADDRESS: Final = re.compile(r" at 0x[0-9a-fA-F]+| id='\d+'(?=>)")  # the second form is that of mocks

# It also sorts sets, whose order would otherwise depend on PYTHONHASHSEED.
_SHORT: Final = reprlib.Repr()
_SHORT.maxstring = 48
_SHORT.maxother = 100


class Line(NamedTuple):
    """What a process did, at a time since the start of the test."""

    at_ns: int
    who: str
    text: str


class Story:
    """The lines of one run, in order."""

    def __init__(self) -> None:
        self.lines: list[Line] = []
        self.shows_values = True

    def shown(self, /, *values: object, **named: object) -> str:
        """Formats arguments or a result. Without `shows_values`, it gives only their types."""
        if self.shows_values:
            return shown(*values, **named)
        return ", ".join([*map(_type_of, values), *(f"{name}={_type_of(value)}" for name, value in named.items())])

    def text(self) -> str:
        """Returns all lines."""
        return "\n".join(self.formatted())

    def excerpt(self) -> str:
        """Returns all lines of a short story. Of a long one, returns those around the faults, and the last."""
        lines = self.formatted()
        if len(lines) <= _WHOLE_LINES_MAX:
            return "\n".join(lines)
        shown = set(range(len(lines) - _LAST_LINES, len(lines)))
        for index, line in enumerate(self.lines):
            if line.who == FAULT:
                shown.update(range(max(0, index - _LINES_BEFORE), min(len(lines), index + _LINES_AFTER + 1)))
        parts, previous = [], -1
        for index in sorted(shown):
            gap = lines[previous + 1 : index]
            parts += [f"... {len(gap)} lines ..."] if len(gap) > 1 else gap
            parts.append(lines[index])
            previous = index
        return "\n".join(parts)

    def formatted(self) -> list[str]:
        """Returns each line as text, in columns. Control characters in names and messages are escaped."""
        times = [time_text(line.at_ns) for line in self.lines]
        time_width = max(map(len, times), default=0)
        who_width = max((len(line.who) for line in self.lines), default=0)
        return [
            visible(f"{time:>{time_width}}  {line.who:<{who_width}}  {line.text}")
            for time, line in zip(times, self.lines, strict=True)
        ]


def time_text(at_ns: int) -> str:
    """Formats a time since the start of the test, such as "1.275 s" or "2d 03:00:01.275"."""
    if at_ns < 1_000 * SECOND_NS:
        return f"{at_ns / SECOND_NS:.3f} s"
    minutes, rest_ms = divmod(at_ns // MILLISECOND_NS, 60_000)
    days, minutes = divmod(minutes, 24 * 60)
    return f"{days}d {minutes // 60:02}:{minutes % 60:02}:{rest_ms / 1_000:06.3f}"


def shown(*values: object, **named: object) -> str:
    """Formats arguments or a result briefly, and equally in each run."""
    parts = [*map(_SHORT.repr, values), *(f"{name}={_SHORT.repr(value)}" for name, value in named.items())]
    return without_addresses(", ".join(parts))


def _type_of(value: object) -> str:
    return "None" if value is None else f"<{type(value).__name__}>"


def without_addresses(text: str) -> str:
    """Removes the memory addresses of default reprs, which differ between two runs of a seed."""
    return _ADDRESS.sub("", text)
