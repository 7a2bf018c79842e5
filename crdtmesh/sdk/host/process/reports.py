"""A host's reports to the process that replaces it when its code changes; `reporting_host` reads them."""

import asyncio
import contextlib
import hashlib
import inspect
import json
import os
import sys
import time
import traceback
from collections.abc import Iterator
from typing import Final, Protocol

POLL_S: Final = 0.3
"""How often the host checks for newly imported files."""

REGISTERED: Final = "registered"
_CONTRADICTED: Final = "contradicted"

# The digest of a file that was written after the host had started. The host may have imported either version.
_UNKNOWN: Final = "unknown"


class Followed(Protocol):
    """The part of `Host` that shows whether the node accepted its registration."""

    registered: asyncio.Event
    answered: asyncio.Event


class Reports:
    """Reports a host's imported files and registration result, one JSON value per line.

    Args:
        descriptor: the pipe to the host's supervisor.
    """

    def __init__(self, descriptor: int) -> None:
        self._output = os.fdopen(descriptor, "w", buffering=1, encoding="utf-8", errors="surrogateescape")
        self._started_ns = time.time_ns()
        self._reported: set[str] = set()

    def files(self, error: BaseException | None = None) -> None:
        """Reports newly imported files, and the files involved in a failed import."""
        for path in {*_imported(), *_failed(error)} - self._reported:
            self._reported.add(path)
            self._write({path: self._imported_digest(path)})

    async def follow(self, host: Followed) -> None:
        """Reports the node's answer to the registration of the actors, and the files that they import later."""
        self.files()
        await host.answered.wait()
        self.files()  # the lifespan may have imported more
        if not host.registered.is_set():
            self._write(_CONTRADICTED)
            await host.registered.wait()
        self._write(REGISTERED)
        module_count = 0
        while True:
            await asyncio.sleep(POLL_S)
            if module_count != len(sys.modules):
                module_count = len(sys.modules)
                self.files()

    def _imported_digest(self, path: str) -> str:
        digest = digest_of(path)
        with contextlib.suppress(OSError):
            if self._started_ns <= os.stat(path).st_ctime_ns <= time.time_ns():
                return _UNKNOWN
        return digest

    def _write(self, what: object) -> None:
        with contextlib.suppress(OSError):  # the supervisor has exited
            self._output.write(json.dumps(what) + "\n")


def digest_of(path: str) -> str:
    """Returns a text that changes with a module's file; empty if the file cannot be read."""
    try:
        if not path.endswith(".py"):
            return str(os.path.getsize(path))  # an extension module may have hundreds of megabytes
        with open(path, "rb") as file:
            return hashlib.sha256(file.read()).hexdigest()
    except OSError:
        return ""


def _imported() -> Iterator[str]:
    for module in list(sys.modules.values()):
        path = inspect.getattr_static(module, "__file__", None)  # `getattr` would load a lazy module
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
