"""The progress line of a long command."""

import sys
import time
from typing import Final

import click

# Seconds between progress lines, on a terminal and in a log.
_TERMINAL_S: Final = 0.5
_LOG_S: Final = 5.0


class Progress:
    """Shows on standard error how far a command is, once it has taken a while. `total` is None if it is unknown.

    Attributes:
        detail: the text after the count.
    """

    def __init__(self, unit: str, total: int | None, output: str) -> None:
        self.detail = ""
        self._width = 0
        self._suffix = unit if total is None else f"of {total} {unit}"
        self._is_terminal = sys.stderr.isatty()
        self._interval_s = float("inf") if output == "json" else _TERMINAL_S if self._is_terminal else _LOG_S
        self._shown_s = time.monotonic()
        self._has_line = False

    def show(self, done: int) -> None:
        """Prints the count, unless one was printed a moment ago."""
        if time.monotonic() - self._shown_s >= self._interval_s:
            self._shown_s, self._has_line = time.monotonic(), self._is_terminal
            line = f"{done} {self._suffix}{self.detail}"
            if self._is_terminal:  # it must cover the previous line, which may be longer
                line, self._width = f"\r{line:{self._width}}", len(line)
            click.echo(line, err=True, nl=not self._is_terminal)

    def close(self) -> None:
        """Ends the line on a terminal."""
        if self._has_line:
            self._has_line = False
            click.echo(err=True)
