"""A host's reports to the process that watches its files (`reloading`)."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sys
import traceback
from collections.abc import Iterator
from typing import Final, Protocol

POLL_S: Final = 0.3
"""How often the host checks for newly imported files."""

_REGISTERED: Final = "registered"
_CONTRADICTED: Final = "contradicted"


class Followed(Protocol):
    """The part of `Host` that shows whether the node accepted its registration."""

    registered: asyncio.Event
    contradicted: asyncio.Event


class Reports:
    """Reports a host's imported files and registration result for `--reload`, one JSON value per line.

    Args:
        descriptor: the pipe to the `reloading` process.
    """

    def __init__(self, descriptor: int) -> None:
        self._output = os.fdopen(descriptor, "w", buffering=1, encoding="utf-8", errors="surrogateescape")
        self._folder = os.path.join(os.getcwd(), "")
        self._reported: set[str] = set()

    def files(self, error: BaseException | None = None) -> None:
        """Reports newly imported files, and the files involved in a failed import."""
        for path in {*_imported(), *_failed(error)} - self._reported:
            self._reported.add(path)
            if path.startswith(self._folder) and "site-packages" not in path:
                self._write(path)

    async def follow(self, host: Followed) -> None:
        """Reports the node's answer to the registration of the actors, and the files that they import later."""
        self.files()
        said = [asyncio.ensure_future(event.wait()) for event in (host.registered, host.contradicted)]
        try:
            await asyncio.wait(said, return_when=asyncio.FIRST_COMPLETED)
            self._write([_REGISTERED if host.registered.is_set() else _CONTRADICTED])
            while True:
                await asyncio.sleep(POLL_S)
                self.files()
        finally:
            for each in said:
                each.cancel()

    def _write(self, what: object) -> None:
        with contextlib.suppress(OSError):  # the `reloading` process has exited
            self._output.write(json.dumps(what) + "\n")


def _imported() -> Iterator[str]:
    for module in list(sys.modules.values()):
        path = getattr(module, "__file__", None)
        if isinstance(path, str):
            yield path


def _failed(error: BaseException | None) -> Iterator[str]:
    """Yields the files involved in a failed import, including a missing one. They are not in `sys.modules`."""
    while error is not None:
        if isinstance(error, SyntaxError) and error.filename:
            yield error.filename
        if isinstance(error, ModuleNotFoundError) and error.name:
            yield os.path.join(os.getcwd(), f"{error.name.replace('.', os.sep)}.py")
        yield from (frame.filename for frame in traceback.extract_tb(error.__traceback__) if frame.name == "<module>")
        error = error.__cause__ or error.__context__
