"""A disk that returns beyond the lag with unsent updates is refused, and the node recovers as the message says."""

import asyncio
import contextlib
import json
import secrets
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from crdtmesh.errors import StartError
from crdtmesh.persistence.node_files import RUNS
from crdtmesh.replication.ended_runs.succession import LAG_STARTS
from crdtmesh.sdk.client.client import Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked


async def add(address: str, amount: int, *, write: str = "local") -> None:
    async with Client(address) as client:
        await client.counter("shop", "takings", write=write).increment(amount)


async def takings(address: str) -> int:
    async with Client(address) as client:
        return await client.counter("shop", "takings").get()


def skip_starts(directory: Path, count: int) -> None:
    """Makes a stopped node believe that it has been started this many more times."""
    runs = json.loads((directory / RUNS).read_text())
    runs["replica_ids"] += [secrets.token_hex(16) for _ in range(count)]
    (directory / RUNS).write_text(json.dumps(runs))


async def test_original_with_unsent_updates_of_a_folded_run_is_refused(nodes: Nodes, tmp_path: Path) -> None:
    directory, snapshot, original = tmp_path / "till", tmp_path / "snapshot", tmp_path / "original"
    placed = ("--data-dir", str(directory), "--socket", str(nodes.folder / "s"))
    office = await nodes.start("office")
    till = await nodes.start("till", *placed, join=office)
    assert await eventually(lambda: linked([office, till]))
    await add(till.grpc, 1_000, write="all")
    await office.kill()
    shutil.copytree(directory, snapshot, ignore=shutil.ignore_patterns("run"))
    await add(till.grpc, 5)
    await till.kill()

    directory.rename(original)
    snapshot.rename(directory)
    skip_starts(directory, LAG_STARTS - 1)
    office = await nodes.start("office")
    till = await nodes.start("till", *placed, join=office)

    async def is_sealed() -> bool:
        async with Client(office.grpc) as client:
            return any(["ledger" in entry.key async for entry in client.state.list("_mesh")])

    assert await eventually(is_sealed)
    await add(till.grpc, 1, write="all")
    await till.kill()

    shutil.rmtree(directory)
    original.rename(directory)
    with contextlib.suppress(StartError):  # it may be refused before it is ready
        await nodes.start("till", *placed, join=office)
    assert 1 == await nodes.started[-1].ended()
    assert 1_001 == await takings(office.grpc)
    with pytest.raises(StartError, match="'takings' of 'shop' reads 1005 on this disk"):
        await nodes.start("till", *placed)

    message = json.loads((directory / "refused.json").read_text())["message"]
    await asyncio.to_thread(subprocess.run, shlex.split(message.rpartition(": ")[2]), check=True)
    till = await nodes.start("till", *placed, join=office)
    assert 1_001 == await takings(till.grpc)
