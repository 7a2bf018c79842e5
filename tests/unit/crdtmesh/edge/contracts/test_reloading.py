"""A node reloads the user's `.proto` files when they change."""

from __future__ import annotations

import asyncio
import resource
from pathlib import Path

import pytest

from crdtmesh.edge.contracts import reloading
from crdtmesh.edge.contracts.transcoding import Transcoding


class Contracts:
    fault = ""

    def __init__(self) -> None:
        self.names: list[str] = []
        self.adopted: list[list[str]] = []

    def adopt(self, transcoding: Transcoding) -> None:
        """Records the names of the services."""
        self.adopted.append([service.name for service in transcoding.services])


async def test_reloading_recovers_from_too_many_open_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reloading, "INTERVAL_S", 0.001)
    (tmp_path / "shop.proto").write_text('syntax = "proto3";')

    async def changed() -> None:
        """Does nothing in this fake."""

    watch = asyncio.create_task(reloading.watch(Contracts(), tmp_path, reloading.state_of(tmp_path), changed))
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        done, _ = await asyncio.wait([watch], timeout=0.05)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    watch.cancel()
    assert set() == done


async def test_file_that_is_being_saved_is_read_when_it_is_whole(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reloading, "INTERVAL_S", 0.001)
    monkeypatch.setattr(reloading, "SETTLED_S", 0.001)
    file = tmp_path / "shop.proto"
    file.write_text("")
    # The number of polls that saw the save in progress.
    looks = 0

    def look(path: Path) -> reloading.FilesState:
        nonlocal looks
        looks += 1
        if looks == 3:
            file.write_text('syntax = "proto3"; service Shop {}')
        return ((str(path), min(looks, 3), 0, 0),)

    monkeypatch.setattr(reloading, "state_of", look)
    done = asyncio.Event()

    async def changed() -> None:
        done.set()

    contracts = Contracts()
    watch = asyncio.create_task(reloading.watch(contracts, tmp_path, (), changed))
    await asyncio.wait_for(done.wait(), 30)
    watch.cancel()
    assert [["Shop"]] == contracts.adopted
