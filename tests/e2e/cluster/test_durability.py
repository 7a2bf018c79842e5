"""Which writes of a real node wait for the disk."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.client.client import Client
from tests.e2e.cli import crdtmesh
from tests.e2e.conftest import Nodes

MODES = ("--durability", "later=none", "--durability", "soon=interval(60000)")


@pytest.mark.parametrize(("is_killed", "kept"), [(False, [5, 5, 5]), (True, [0, 0, 5])])
async def test_clean_stop_keeps_all_writes_and_a_crash_keeps_synced_writes(
    nodes: Nodes, is_killed: bool, kept: list[int]
) -> None:
    a = await nodes.start("a", *MODES)
    async with Client(a.grpc) as client:
        # The synchronous write comes first, because it would also flush any deferred write before it.
        await client.state.update("test", "sync", "PNCounter", Operation("increment", (5,)))
        for key in ("later", "soon"):
            await client.state.update("test", key, "PNCounter", Operation("increment", (5,)))
        if is_killed:
            await a.kill()
    if not is_killed:
        assert 0 == await a.stop()
    a = await nodes.start("a", *MODES)
    async with Client(a.grpc) as client:
        found = [await client.state.get("test", key, "PNCounter") for key in ("later", "soon", "sync")]
    assert kept == [0 if entry is None else entry.value for entry in found]


async def test_invalid_durability_mode_prevents_startup(nodes: Nodes) -> None:
    ran = await crdtmesh("up", "--name", "x", "--durability", "x=fast", endpoint="127.0.0.1:1")
    assert 2 == ran.code
    assert "expected sync, interval(1)" in ran.err
