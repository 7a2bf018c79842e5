"""The other systems and tools that the figures need: whether each is installed, in which version, and how to get it."""

from __future__ import annotations

import importlib.metadata
import re
import shutil
import subprocess
from dataclasses import dataclass
from typing import Final

_EXTRA: Final = "pip install '.[bench]'"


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
    """

    name: str
    remedy: str
    version_argument: str | None = None
    oldest: tuple[int, ...] = ()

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
            return next((each.version for each in importlib.metadata.distributions(name=self.name)), None)
        if shutil.which(self.name) is None:
            return None
        output = subprocess.run([self.name, self.version_argument], capture_output=True, text=True, check=False).stdout
        found = re.search(r"\d+\.\d+[\w.-]*", output)
        return found[0] if found else None


REDIS: Final = (Peer("redis-server", "apt install redis-server", "--version"), Peer("redis", _EXTRA))
# JetStream has counters since 2.12.
NATS: Final = (
    Peer("nats-server", "go install github.com/nats-io/nats-server/v2@v2.12, and add it to PATH", "-v", (2, 12)),
    Peer("nats-py", _EXTRA),
)
DRAMATIQ: Final = (*REDIS, Peer("dramatiq", _EXTRA))
ARQ: Final = (*REDIS, Peer("arq", _EXTRA))
GO: Final = (Peer("go", "see https://go.dev/doc/install", "version"),)
NODE: Final = (Peer("node", "see https://nodejs.org/en/download", "--version"),)
