"""Warnings about values that the SDK accepts, although the program may not get what it expects."""

import functools
import logging

log = logging.getLogger("crdtmesh.sdk.values")


@functools.lru_cache(1_024)  # a text names a class or an action, so a program has far fewer
def warn_once(text: str) -> None:
    """Logs a warning, unless this process has logged it already.

    The text is the log's message, and not a field, so that it also shows in programs that have not set up logging.
    """
    log.warning("%s", text)
