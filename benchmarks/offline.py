"""Runs a benchmark without a network, for servers that would otherwise contact the internet. Linux only."""

from __future__ import annotations

from typing import Final

import psutil  # type: ignore[import-untyped]

PREFIX: Final = ("unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")
"""Runs the command that follows it in a new network namespace, which has only loopback."""


def is_offline() -> bool:
    """Returns True if loopback is the only interface that is up."""
    return all(name == "lo" or not interface.isup for name, interface in psutil.net_if_stats().items())
