"""Endings of interrupted commands, and of those whose output pipe is closed. Imported before click, so it is small."""

import os
import sys
from typing import Final

INTERRUPTED: Final = 130
"""The exit code that shells report for a program ended by Ctrl-C."""


def discard_output() -> None:
    """Sends the rest of standard output to /dev/null, for a pipe whose reader has ended."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
