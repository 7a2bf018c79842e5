"""Faults of a real node's disk that need no root."""

from __future__ import annotations

import contextlib
import resource
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import aiohttp
import pytest

from crdtmesh.trial.local_node import LocalNode

HANGS_MS = 3_600_000

needs_linux = pytest.mark.skipif(sys.platform != "linux", reason="the faults of a disk are injected as on Linux")


@contextlib.contextmanager
def full_disk(node: LocalNode) -> Iterator[None]:
    """Makes every write of a node to a file fail during the block."""
    soft, hard = resource.prlimit(node.pid, resource.RLIMIT_FSIZE)
    resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (0, hard))
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (soft, hard))


class SlowDisks:
    """Delays the syncs of the nodes that are started with `environment`."""

    def __init__(self, folder: Path) -> None:
        if shutil.which("cc") is None:
            pytest.skip("no C compiler is here")
        self._folder, self._library = folder, folder / "faulty_disk.so"
        source = Path(__file__).with_name("faulty_disk.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self._library, source], check=True)

    def environment(self, name: str) -> dict[str, str]:
        return {"LD_PRELOAD": str(self._library), "SYNC_MS": str(self._folder / f"{name}.sync")}

    def delay(self, sync_ms: int, *nodes: LocalNode) -> None:
        for node in nodes:
            (self._folder / f"{node.name}.sync").write_text(str(sync_ms))


async def probe(node: LocalNode, kind: str) -> int:
    """Returns the status code of `/health/live` or `/health/ready`."""
    async with aiohttp.ClientSession() as http, http.get(f"http://{node.http}/health/{kind}") as response:
        return response.status


async def is_ready(node: LocalNode) -> bool:
    return 200 == await probe(node, "ready")


async def is_unready(node: LocalNode) -> bool:
    return 503 == await probe(node, "ready")
