"""Collects the progress reports of a job's handler, from any thread, and rate-limits them."""

import asyncio
from collections.abc import Callable
from typing import Final

PERIOD_S: Final = 0.25
"""The minimum time between two reports to the node. A handler may report far more often."""


class Progress:
    """The steps that the handler of one job reports, from any thread.

    Args:
        report: called on the event loop with the latest fraction and text.
    """

    __slots__ = ("_is_due", "_last", "_loop", "_report", "is_over")

    def __init__(self, report: Callable[[float, str], None]) -> None:
        self._report = report
        self._loop = asyncio.get_running_loop()
        self._last = (0.0, "")
        self._is_due = False
        self.is_over = False

    def __call__(self, fraction: float, text: str) -> None:
        """Records a step, which replaces any unsent step. Raises `CancelledError` if the job is over."""
        if self.is_over:
            raise asyncio.CancelledError("the job was cancelled")
        self._last = fraction, text
        if not self._is_due:
            self._is_due = True
            self._loop.call_soon_threadsafe(self._loop.call_later, PERIOD_S, self._send)

    def end(self) -> tuple[float, str] | None:
        """Ends the reporting, and returns the last step if it has not been sent yet."""
        is_unsent = self._is_due and not self.is_over
        self.is_over = True
        return self._last if is_unsent else None

    def _send(self) -> None:
        self._is_due = False
        if not self.is_over:
            self._report(*self._last)
