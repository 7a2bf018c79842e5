"""Helpers for exiting on Ctrl-C or a closed output pipe. This module is imported before click, so it stays small."""

import errno
import os
import sys
from typing import Final

INTERRUPTED: Final = 130
"""The exit code that shells report for a program ended by Ctrl-C."""


def is_closed_pipe(error: OSError) -> bool:
    """Returns whether an error means that the reader of the output has exited. Windows reports that as EINVAL."""
    if sys.platform == "win32" and error.errno == errno.EINVAL:
        return error.filename is None and not sys.stdout.isatty()
    return isinstance(error, BrokenPipeError)


def discard_output() -> None:
    """Redirects standard output to /dev/null, so that writing to a closed pipe raises no further errors."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
