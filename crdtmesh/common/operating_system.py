"""System calls that some platforms and some builds of Python lack, each with its fallback.

conda-forge's Python is built against an old C library, and has neither `os.memfd_create` nor `os.pidfd_open`.
"""

from __future__ import annotations

import contextlib
import os
import select
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path


@contextlib.contextmanager
def secret_file(data: bytes) -> Iterator[Path]:
    """Yields the path of a file with this content, for a library that accepts only paths.

    The file is in memory if possible. Otherwise it is in a temporary folder that only this user can read.
    """
    if not hasattr(os, "memfd_create"):
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder, "secret")
            path.write_bytes(data)
            yield path
        return
    with open(os.memfd_create("secret"), "wb") as file:
        file.write(data)
        file.flush()
        yield Path(f"/proc/self/fd/{file.fileno()}")


def wait_for_exit(pid: int, *, fallback_s: float) -> None:
    """Blocks until a process has ended. If the system cannot report that, sleeps instead; the caller checks again."""
    try:
        process = os.pidfd_open(pid)
    except ProcessLookupError:
        return
    except (AttributeError, OSError):
        time.sleep(fallback_s)
        return
    try:
        select.select([process], [], [])
    finally:
        os.close(process)
