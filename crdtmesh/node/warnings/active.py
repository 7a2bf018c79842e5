"""Warnings that are reported by an event, and shown until their condition ends or their display time is over.

Unauthenticated senders can cause reports, so the number of stored warnings and the rate of log lines are bounded.
"""

import logging
import math
import time
from typing import Final

from crdtmesh.node.warnings.catalog import SHOWN_FOR_A_MINUTE, Condition
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# Limit on the warnings stored for each kind of problem. A flood beyond this shows in the counters of `status`.
WARNINGS_MAX: Final = 16
LOGGED_PER_S: Final = 0.1


class RecentWarnings:
    """The recent warnings of one condition that are not known to have ended.

    Args:
        shown_s: how long a warning is shown after its last report.
    """

    def __init__(self, shown_s: float = SHOWN_FOR_A_MINUTE) -> None:
        self._shown_s = shown_s
        self._noted: dict[str, tuple[str, float]] = {}

    def note(self, about: str, text: str, *, now_s: float) -> None:
        """Records a warning about a node or an address. It replaces an earlier warning about the same subject.

        A warning about a new subject is dropped while `WARNINGS_MAX` warnings are shown.
        """
        if about not in self._noted and len(self._noted) >= WARNINGS_MAX:
            self._noted = {about: noted for about, noted in self._noted.items() if noted[1] > now_s - self._shown_s}
        if about in self._noted or len(self._noted) < WARNINGS_MAX:
            self._noted[about] = (text, now_s)

    def end(self, about: str) -> None:
        """Removes a warning. If its condition persists, the next report brings it back."""
        self._noted.pop(about, None)

    def shown(self, *, now_s: float) -> list[str]:
        """Returns the texts of the current warnings, sorted by subject."""
        return [text for _, (text, noted_s) in sorted(self._noted.items()) if noted_s > now_s - self._shown_s]


class ActiveWarnings:
    """The warnings that one part of a node has reported, with the texts and display times from `Condition`."""

    def __init__(self) -> None:
        self._recent = {row: RecentWarnings(row.shown_s) for row in Condition if row.shown_s}
        self._limits = {row.event: logs.RateLimit(LOGGED_PER_S) for row in Condition}
        self._due_s: dict[Condition, float] = {}

    def note(self, condition: Condition, about: str = "", **facts: object) -> None:
        """Records and logs a warning. `about` is the node or address that it concerns, if any."""
        text = condition.says(**facts)
        self._recent[condition].note(about, text, now_s=time.monotonic())
        self.log(condition, text)

    def note_lasting(self, condition: Condition, logged_after_s: float, /, **facts: object) -> None:
        """Records a condition that usually ends by itself. The log warns once, if it is still reported this late."""
        text, now_s = condition.says(**facts), time.monotonic()
        if not self.shown(condition):
            self._recent[condition].note("", text, now_s=now_s)
            self._due_s[condition] = now_s + logged_after_s
            logs.event(_LOG, logging.INFO, condition.event, meaning=text)
        elif now_s >= self._due_s.get(condition, math.inf):
            del self._due_s[condition]
            self.log(condition, text)

    def log(self, condition: Condition, text: str) -> None:
        """Logs a warning if its condition has a log event, subject to a rate limit."""
        if condition.event and self._limits[condition.event]():
            logs.event(_LOG, logging.WARNING, condition.event, meaning=text)

    def end(self, condition: Condition, about: str = "") -> None:
        """Removes the warning about this condition and subject."""
        self._recent[condition].end(about)

    def shown(self, *conditions: Condition) -> list[str]:
        """Returns the current warnings for these conditions, or for all conditions if none is given."""
        now_s = time.monotonic()
        return [text for row in conditions or self._recent for text in self._recent[row].shown(now_s=now_s)]
