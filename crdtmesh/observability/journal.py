"""Priorities for systemd's journal, which reads them from a prefix of each line; see sd-daemon(3)."""

import logging
import os
from typing import Final, TextIO

# The lowest level of `logging` for each priority of syslog.
_PRIORITIES: Final = ((logging.CRITICAL, 2), (logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6))
_DEBUG_PRIORITY: Final = 7


def is_journal(stream: TextIO) -> bool:
    """Returns True if a stream is the one that `JOURNAL_STREAM` names.

    The variable alone proves nothing, because a process inherits it even if its output goes to a file or a pipe.
    """
    try:
        found = os.fstat(stream.fileno())
    except AttributeError, OSError, ValueError:  # the stream is absent, closed or in memory
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{found.st_dev}:{found.st_ino}"


def with_priority(text: str, level: int) -> str:
    """Puts the priority of a level of `logging` before each line, because each becomes an entry of the journal."""
    priority = next((priority for lowest, priority in _PRIORITIES if level >= lowest), _DEBUG_PRIORITY)
    return "\n".join(f"<{priority}>{line}" for line in text.split("\n"))


def as_error(text: str, stream: TextIO) -> str:
    """Returns the last message of a failing process as it should be written to a stream."""
    return with_priority(text, logging.ERROR) if is_journal(stream) else text
