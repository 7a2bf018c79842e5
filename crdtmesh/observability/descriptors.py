"""File descriptors of this process: each connection and each open file takes one."""

from __future__ import annotations

import contextlib
import math
import os
import resource


def raise_limit() -> None:
    """Raises the soft limit to the hard limit. The usual 1,024 only exists for programs that use `select`."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):  # the system may enforce a lower limit
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def descriptors() -> tuple[int, float]:
    """Returns the number of open file descriptors, and the limit."""
    most, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        used = len(os.listdir("/proc/self/fd"))
    except OSError:  # listing them needs a descriptor too
        used = most
    return used, math.inf if most == resource.RLIM_INFINITY else most
