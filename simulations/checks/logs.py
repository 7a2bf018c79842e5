"""Checker of logs: an error that production code logs during a run is a violation, unless a fault explains it."""

import logging
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

LOGGERS: Final = ("crdtmesh", "gossip")

EXPLAINED: Final = frozenset(
    {
        *("storage.failed", "voters.not_changed", "directory.not_announced", "member.name_conflict"),
        *("mesh.not_founded", "mesh.not_joined", "mesh.apart"),
    }
)
"""Logged errors that injected faults can cause."""


class _FailureHandler(logging.Handler):
    def __init__(self, failed: Callable[[str], None]) -> None:
        super().__init__(logging.ERROR)
        self._failed = failed

    def emit(self, record: logging.LogRecord) -> None:
        name = record.getMessage()
        if name not in EXPLAINED:
            cause = record.exc_info[1] if record.exc_info else None
            self._failed(f"logged {name}: {cause!r:.300}")


@contextmanager
def complaints(failed: Callable[[str], None]) -> Iterator[None]:
    """Reports errors that are logged while the context is active, and suppresses all other log output."""
    handler = _FailureHandler(failed)
    with ExitStack() as undo:
        for logger in map(logging.getLogger, LOGGERS):
            undo.callback(logger.removeHandler, handler)
            undo.callback(logger.setLevel, logger.level)
            undo.callback(setattr, logger, "propagate", logger.propagate)
            logger.addHandler(handler)
            logger.setLevel(logging.ERROR)
            logger.propagate = False
        yield
