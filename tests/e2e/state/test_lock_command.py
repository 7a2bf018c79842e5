"""`crdtmesh lock` never leaves its command running, however it ends."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes


async def test_a_killed_lock_ends_its_command(nodes: Nodes) -> None:
    """Background processes end too. The output closes only when the last of them has ended."""
    a = await nodes.start("a")
    code = "(sleep 600 &); sleep 600 & kill -9 $PPID; wait"
    assert -9 == (await crdtmesh("lock", "jobs/count", "--", "sh", "-c", code, endpoint=a.grpc)).code


async def test_ending_command_also_ends_its_child_processes(nodes: Nodes) -> None:
    a = await nodes.start("a")
    code = "(sleep 600 &); sleep 600 & exit 3"
    assert 3 == (await crdtmesh("lock", "jobs/count", "--", "sh", "-c", code, endpoint=a.grpc)).code


async def test_a_killed_lock_spares_other_processes_with_the_same_token(nodes: Nodes, tmp_path: Path) -> None:
    """Tokens are unique only for one lock of one mesh."""
    a = await nodes.start("a")
    token, go = tmp_path / "token", tmp_path / "go"
    code = f"echo $CRDTMESH_LOCK_TOKEN > {token}; until [ -e {go} ]; do sleep 0.05; done; kill -9 $PPID; sleep 600"
    locked = asyncio.create_task(crdtmesh("lock", "jobs/count", "--", "sh", "-c", code, endpoint=a.grpc))

    async def read_token():
        return token.exists() and token.read_text().strip()

    environment = {**os.environ, "CRDTMESH_LOCK_TOKEN": await eventually(read_token)}
    other = await asyncio.create_subprocess_exec("cat", stdin=asyncio.subprocess.PIPE, env=environment)
    go.touch()
    assert -9 == (await locked).code

    other.stdin.close()
    assert 0 == await other.wait()
