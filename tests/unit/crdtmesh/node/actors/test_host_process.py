"""The child process that hosts a node's actors."""

from __future__ import annotations

import asyncio
import errno
import sys
from pathlib import Path
from typing import Any

import pytest

from crdtmesh.node.actors import supervisor
from crdtmesh.node.actors.host_process import HostProcess
from tests.waits import HANG_S


async def test_a_host_that_can_not_be_started_now_is_started_later(monkeypatch: pytest.MonkeyPatch) -> None:
    tries: list[int] = []
    started = asyncio.Event()
    start = asyncio.create_subprocess_exec

    async def short_of_descriptors(*command: str, **settings: Any) -> Any:
        tries.append(len(tries))
        if len(tries) < 3:
            raise OSError(errno.EMFILE, "Too many open files")
        started.set()
        return await start("sleep", "60", **settings)

    monkeypatch.setattr(asyncio, "create_subprocess_exec", short_of_descriptors)
    monkeypatch.setattr(supervisor, "BACKOFF_FIRST_S", 0.001)
    host = HostProcess("x:y", socket=Path("none"), log_level="info", stop_timeout_s=5, on_refused=lambda: None)
    host.start()
    async with asyncio.timeout(HANG_S):
        await started.wait()
    await host.stop()
    assert [0, 1, 2] == tries


@pytest.mark.slow
async def test_host_that_is_being_started_when_the_node_becomes_ready_is_released(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    host = HostProcess("x:y", socket=Path("none"), log_level="info", stop_timeout_s=5, on_refused=lambda: None)
    start = asyncio.create_subprocess_exec
    children: asyncio.Queue[asyncio.subprocess.Process] = asyncio.Queue()

    async def start_meanwhile(*command: str, **settings: Any) -> Any:
        host.release()
        host.announced()
        # Like a host, it waits for the release, and then for the end of the stream.
        script = f"import os; print([os.read({command[-1]}, 1) for _ in range(2)])"
        child = await start(sys.executable, "-c", script, stdout=asyncio.subprocess.PIPE, **settings)
        children.put_nowait(child)
        return child

    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_meanwhile)
    host.start()
    try:
        async with asyncio.timeout(HANG_S):
            child = await children.get()
            assert b"[b'1', b'']\n" == await child.stdout.readline()
    finally:
        await host.stop()
