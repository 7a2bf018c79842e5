"""File descriptors of this process: each connection and each open file takes one."""

import contextlib
import math
import resource
from typing import Final

import psutil  # type: ignore[import-untyped]

# `OPEN_MAX` of macOS, where the hard limit is unlimited but the soft limit must not be.
_INSTEAD_OF_UNLIMITED: Final = 10_240


def raise_limit() -> None:
    """Raises the soft limit to the hard limit. The usual 1,024, or 256 on macOS, only exists for users of `select`."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _INSTEAD_OF_UNLIMITED if hard == resource.RLIM_INFINITY else hard
    if soft != resource.RLIM_INFINITY and soft < wanted:
        with contextlib.suppress(OSError, ValueError):  # the system may enforce a lower limit
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def descriptors() -> tuple[int, float]:
    """Returns the number of open file descriptors, and the limit."""
    most, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        used = psutil.Process().num_fds()
    except psutil.Error, OSError:  # listing them needs a descriptor too
        used = most
    return used, math.inf if most == resource.RLIM_INFINITY else most
