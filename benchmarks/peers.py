"""The other systems that the benchmarks need: whether each is installed, in which version, and how to get it."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from benchmarks.harness import progress
from benchmarks.processes import ROOT

PYTHON_314: Final = str(ROOT / ".venv/peers314/bin/python")
"""The interpreter of the peers that have no build for Python 3.15. What their processes import must run on it."""

_EXTRA: Final = "pip install '.[bench]'"
_OWN_PYTHON: Final = "install Python 3.14, and run make peers314"
_JDK: Final = "install a JDK of Java 25 or newer"
_PROGRAMS: Final = "put it on PATH; benchmarks/README.md says how to get it"


class Missing(Exception):
    """A peer is not installed, or is too old. The message says how to get it."""


@dataclass(frozen=True, slots=True)
class Peer:
    """A program or a Python package.

    Attributes:
        name: the name of the program or package.
        remedy: how to install it.
        version_argument: makes the program print its version. None means that this is a Python package.
        oldest: the oldest version that works.
        python: the interpreter that has the package.
    """

    name: str
    remedy: str
    version_argument: str | None = None
    oldest: tuple[int, ...] = ()
    python: str = sys.executable

    def version(self) -> str:
        """Returns the installed version, or raises `Missing`."""
        found = self._installed()
        if found is None:
            raise Missing(f"{self.name} is missing: {self.remedy}")
        if tuple(int(number) for number in re.findall(r"\d+", found)) < self.oldest:
            raise Missing(f"{self.name} {found} is older than {'.'.join(map(str, self.oldest))}: {self.remedy}")
        return found

    def _installed(self) -> str | None:
        if self.version_argument is None:
            command = [self.python, "-c", f"from importlib.metadata import version; print(version({self.name!r}))"]
        else:
            command = [self.name, self.version_argument]
        if shutil.which(command[0]) is None:
            return None
        output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        found = re.search(r"\d+\.\d+[\w.-]*", output)
        return found[0] if found else None


def are_installed(needs: Iterable[Peer], part: str) -> bool:
    """Returns whether all peers are installed. If not, prints why the named part of a benchmark is left out."""
    try:
        for peer in needs:
            peer.version()
    except Missing as missing:
        progress(f"{part} is left out: {missing}")
        return False
    return True


# Redis has WAITAOF since 7.2.
REDIS: Final = (
    Peer("redis-server", _PROGRAMS, "--version", (7, 2)),
    Peer("redis", _EXTRA, oldest=(8,)),
    Peer("hiredis", _EXTRA),
    Peer("valkey-glide", _EXTRA),
)
ETCD: Final = (
    Peer("etcd", _PROGRAMS, "--version", (3, 4)),
    Peer("aetcd", _EXTRA),
    Peer("etcd-client-py", _OWN_PYTHON, python=PYTHON_314),
)
# JetStream has counters since 2.12.
NATS: Final = (Peer("nats-server", _PROGRAMS, "-v", (2, 12)), Peer("nats-py", _EXTRA))
POSTGRESQL: Final = (Peer("pg_config", "install PostgreSQL", "--version"), Peer("psycopg", "run make setup"))
DRAMATIQ: Final = (*REDIS, Peer("dramatiq", _EXTRA))
RAY: Final = (Peer("ray", _OWN_PYTHON, oldest=(2, 61), python=PYTHON_314),)
RESTATE: Final = (
    Peer("restate-server", _PROGRAMS, "--version", (1, 8)),
    Peer("restate-sdk", _EXTRA),
    Peer("hypercorn", _EXTRA),
    Peer("aiohttp", _EXTRA),
)
OFFLINE: Final = (Peer("unshare", "install util-linux", "--version"),)
LAN: Final = (Peer("nsenter", "install util-linux", "--version"), Peer("ip", "install iproute2", "-V"))
PEKKO: Final = (
    Peer("java", _JDK, "--version", (25,)),
    Peer("javac", _JDK, "--version", (25,)),
    Peer("mvn", "install Maven 3.10 or newer, which fetches Pekko", "--version", (3, 10)),
)
