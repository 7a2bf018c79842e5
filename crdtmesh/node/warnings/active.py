"""Conditions that were reported, and are shown until they have ended or their time is over.

Strangers can cause reports, so the number of those that are kept is bounded, and that of the log lines as well.
"""

from __future__ import annotations

import logging
import time
from typing import Final

from crdtmesh.node.warnings.table import SHOWN_FOR_A_MINUTE, Condition
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# Kept of one condition. The counters of status show a flood.
WARNINGS_MAX: Final = 16
LOGGED_PER_S: Final = 0.1


class RecentWarnings:
    """The warnings whose condition is not known to have ended, and was reported lately.

    Args:
        shown_s: for how long a report counts.
    """

    def __init__(self, shown_s: float = SHOWN_FOR_A_MINUTE) -> None:
        self._shown_s = shown_s
        self._noted: dict[str, tuple[str, float]] = {}

    def note(self, about: str, text: str, *, now_s: float) -> None:
        """Takes a report about a node or an address; a later report about the same one replaces it."""
        if about not in self._noted and len(self._noted) >= WARNINGS_MAX:
            self._noted = {about: noted for about, noted in self._noted.items() if noted[1] > now_s - self._shown_s}
        if about in self._noted or len(self._noted) < WARNINGS_MAX:
            self._noted[about] = (text, now_s)

    def end(self, about: str) -> None:
        """Drops the warning: its condition has ended. If it has not, the next report brings the warning back."""
        self._noted.pop(about, None)

    def shown(self, *, now_s: float) -> list[str]:
        """The texts, sorted by subject."""
        return [text for _, (text, noted_s) in sorted(self._noted.items()) if noted_s > now_s - self._shown_s]


class ActiveWarnings:
    """The conditions that were reported to one part of a node, in the words and for the time of the table."""

    def __init__(self) -> None:
        self._recent = {row: RecentWarnings(row.shown_s) for row in Condition if row.shown_s}
        self._limits = {row.event: logs.RateLimit(LOGGED_PER_S) for row in Condition}

    def note(self, condition: Condition, about: str = "", **facts: object) -> None:
        """Takes a report about a node or an address, if it is about any, and logs it."""
        text = condition.says(**facts)
        self._recent[condition].note(about, text, now_s=time.monotonic())
        self.log(condition, text)

    def log(self, condition: Condition, text: str) -> None:
        """Logs a warning, unless there are too many."""
        if condition.event and self._limits[condition.event]():
            logs.event(_LOG, logging.WARNING, condition.event, meaning=text)

    def end(self, condition: Condition, about: str = "") -> None:
        """The condition has ended, as far as it is about this node or address."""
        self._recent[condition].end(about)

    def shown(self, *conditions: Condition) -> list[str]:
        """The warnings about these conditions, or about all."""
        now_s = time.monotonic()
        return [text for row in conditions or self._recent for text in self._recent[row].shown(now_s=now_s)]
