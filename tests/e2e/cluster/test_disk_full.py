"""With a full disk, a node reports the error, stops acknowledging writes, loses nothing, and resumes by itself.

The data on a read-only disk can still be backed up.
"""

import asyncio
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.data.backups import restore
from crdtmesh.persistence.base import LogRecord
from crdtmesh.persistence.errors import StoreUnusable
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError, StorageFailed
from tests.e2e.actors import Goods
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, hosted, linked, voting
from tests.e2e.disks import is_ready
from tests.e2e.shop import add as add_item
from tests.e2e.watch import status, value

SIZE_BYTES = 4 << 20
CHUNK = "x" * 20_000


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of a few megabytes."""
    folder = tmp_path / "disk"
    folder.mkdir()
    if os.geteuid() != 0:
        pytest.skip("mounting a small file system needs root")
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={SIZE_BYTES}", "tmpfs", folder],
        capture_output=True,
        text=True,
        check=False,
    )
    if mounted.returncode != 0:
        pytest.skip(f"a small file system can't be mounted here: {mounted.stderr.strip()}")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


async def test_a_full_disk_makes_the_node_read_only_and_loses_nothing(nodes: Nodes, small_disk: Path) -> None:
    node = await nodes.start("a", "--data-dir", str(small_disk / "a"), "--socket", str(nodes.folder / "s"), actors=True)
    assert await eventually(lambda: hosted([node]))
    acknowledged: set[str] = set()

    async with Client(node.grpc) as client:

        async def add(number: int) -> CallError | None:
            key = f"{number:04}"
            try:
                await client.state.update("test", key, "LWWRegister", Operation("set", (CHUNK,)))
            except CallError as error:
                return error
            acknowledged.add(key)
            return None

        errors: list[CallError | None] = []
        while not any(errors):
            start = len(errors)
            assert start < 2_000, "the disk never filled up"
            errors += await asyncio.gather(*(add(number) for number in range(start, start + 4)))

        failed = [error for error in errors if error is not None]
        with pytest.raises(StorageFailed) as refused:
            await client.state.update("test", "after", "PNCounter", Operation("increment", (1,)))
        assert "not_applied" == refused.value.outcome
        assert {StorageFailed} == {type(error) for error in failed}
        found = await client.status()
        assert "still here" == await client.invoke("test", "echo", "echo", "still here")
        # Reads fail too, because memory may hold writes that never reached the disk.
        with pytest.raises(StorageFailed):
            await client.state.get("test", min(acknowledged))
    assert acknowledged
    assert "read_only" == found.state
    assert any("disk" in warning for warning in found.warnings)
    assert "read_only" in (await crdtmesh("status", endpoint=node.grpc)).out

    _remount(small_disk, f"size={4 * SIZE_BYTES}")
    assert await eventually(lambda: is_ready(node))
    assert await eventually(lambda: add_item(node, "resumed"))
    await node.kill()
    await node.start()

    assert "ready" == (await status(node)).state
    async with Client(node.grpc) as client:
        kept = {entry.key async for entry in client.state.list("test")}
        assert set() == acknowledged - kept
        await client.state.update("test", "after", "PNCounter", Operation("increment", (1,)))
    assert 1 == await value(node, "after")


async def test_others_take_over_the_actors_of_a_node_whose_disk_is_full(nodes: Nodes, small_disk: Path) -> None:
    full = await nodes.start("a", "--data-dir", str(small_disk / "a"), "--socket", str(nodes.folder / "s"), actors=True)
    b, c = await asyncio.gather(*(nodes.start(name, join=full, actors=True) for name in "bc"))
    assert await eventually(lambda: linked([full, b, c]))
    assert await eventually(lambda: voting([full, b, c]))
    assert await eventually(lambda: hosted([full, b, c]))
    names = [f"basket-{number}" for number in range(12)]

    async with Client(full.grpc) as client, Client(b.grpc, timeout=5.0) as other:
        await other.spawn("test", *names, parent="basket")

        async def owners() -> set[int]:
            return {(await other.invoke("test", name, "put", "x", returns=Goods)).node for name in names}

        async def are_shared() -> bool:
            # Placement depends on the cluster's random name, so a fixed set of names can miss a node.
            names.append(f"basket-{len(names)}")
            await other.spawn("test", names[-1], parent="basket")
            return full.pid in await owners()

        assert await eventually(are_shared)
        _fill(small_disk)
        with pytest.raises(StorageFailed):
            await client.state.update("test", "large", "LWWRegister", Operation("set", ("x" * (SIZE_BYTES // 2),)))

        async def are_taken_over() -> bool:
            try:
                return full.pid not in await owners()
            except CallError:
                return False  # not all nodes know about it yet

        assert await eventually(are_taken_over)


async def test_stop_reports_deferred_writes_that_the_disk_refused(nodes: Nodes, small_disk: Path) -> None:
    where = ("--data-dir", str(small_disk / "a"), "--socket", str(nodes.folder / "s"))
    node = await nodes.start("a", *where, "--durability", "later=none")
    async with Client(node.grpc) as client:
        for key in ("now", "later"):  # after the first key, the node has no internal writes left
            await client.state.update("test", key, "LWWRegister", Operation("set", (CHUNK,)))
    _fill(small_disk)

    assert 1 == await node.stop()
    assert "storage.failed" in node.log_tail()
    assert "the disk refused the last write" in node.log_tail(1)


def test_a_store_on_a_full_disk_is_not_taken_for_a_broken_one(small_disk: Path) -> None:
    store = _store(small_disk / "a")
    store.open()
    store.write(1, [LogRecord(b"kept")])
    store.close()
    filling = _fill(small_disk)

    for directory in (small_disk / "a", small_disk / "new"):
        with pytest.raises(StoreUnusable, match="see whether the disk is full"):
            _store(directory).open()
    filling.unlink()

    store = _store(small_disk / "a")
    store.open()
    assert [LogRecord(b"kept")] == list(store.load())
    store.close()


async def test_backup_succeeds_after_a_start_failed_on_a_full_disk(small_disk: Path, tmp_path: Path) -> None:
    of = ("--name", "a", "--cluster", "c")
    store = _store(small_disk / "a")
    store.open()
    store.write(1, [LogRecord(b"kept")])
    store.close()
    _fill(small_disk)
    with pytest.raises(StoreUnusable):
        _store(small_disk / "a").open()

    rescued = await crdtmesh("backup", str(tmp_path / "file"), *of, "--data-dir", str(small_disk / "a"))

    assert (0, "") == (rescued.code, rescued.err)
    restore(tmp_path / "file", tmp_path / "restored", node="a", cluster="c")
    store = _store(tmp_path / "restored")
    store.open()
    assert [LogRecord(b"kept")] == list(store.load())
    store.close()


async def test_backups_can_be_made_and_restored_from_a_read_only_disk(small_disk: Path, tmp_path: Path) -> None:
    of = ("--name", "a", "--cluster", "c")
    store = _store(small_disk / "a")
    store.open()
    store.close()
    assert 0 == (await crdtmesh("backup", str(small_disk / "b"), *of, "--data-dir", str(small_disk / "a"))).code
    _remount(small_disk, "ro")

    rescued = await crdtmesh("backup", str(tmp_path / "b"), *of, "--data-dir", str(small_disk / "a"))
    restored = await crdtmesh("restore", str(small_disk / "b"), *of, "--data-dir", str(tmp_path / "a"))

    assert ("", "") == (rescued.err, restored.err)


async def test_a_mirror_reports_a_full_disk_and_recovers_at_the_next_start(nodes: Nodes, small_disk: Path) -> None:
    node = await nodes.start("a")
    file = small_disk / "state.sqlite"
    async with Client(node.grpc) as client:
        for number in range(8):
            await client.state.update("test", f"{number}", "LWWRegister", Operation("set", (CHUNK,)))
    (small_disk / "other").write_bytes(b"x")
    filling = _fill(small_disk)
    failed = await crdtmesh("mirror", "test/", str(file), endpoint=node.grpc)
    assert (1, True) == (failed.code, "full; the next start rebuilds the mirror" in failed.err), failed.err
    filling.unlink()
    mended = await crdtmesh("mirror", "test/", str(file), endpoint=node.grpc)
    assert f"8 entries in {file}: entries" == mended.out.strip()


def _fill(folder: Path) -> Path:
    filling = folder / "filling"
    with pytest.raises(OSError, match="No space"):
        filling.write_bytes(bytes(SIZE_BYTES))
    return filling


def _store(directory: Path) -> SqliteStore:
    return SqliteStore(SqliteOptions(directory=directory, node="a", cluster="c"), lambda seq, error: None)


def _remount(folder: Path, option: str) -> None:
    subprocess.run(["mount", "-o", f"remount,{option}", folder], check=True)


async def test_a_mirror_on_a_full_disk_reports_it_and_is_rebuilt(nodes: Nodes, small_disk: Path) -> None:
    node = await nodes.start("a")
    async with Client(node.grpc, timeout=20) as client:
        for number in range(2 * SIZE_BYTES // len(CHUNK)):
            await client.state.update("test", f"{number:04}", "LWWRegister", Operation("set", (CHUNK,)))
    command = ("mirror", "test/", str(small_disk / "test.sqlite"), "--format", "json")
    refused = await crdtmesh(*command, endpoint=node.grpc)
    assert "full; the next start rebuilds the mirror" in refused.error()["error"]
    _remount(small_disk, f"size={8 * SIZE_BYTES}")
    made = await crdtmesh(*command, endpoint=node.grpc)
    assert {"entries": 2 * SIZE_BYTES // len(CHUNK), "tables": ["entries"]} == made.json()
