"""A host that its operator starts, beside the supervision of commands and the warning about vanished hosts."""

import asyncio
import signal
import sys

import aiohttp
import pytest

from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import ACTORS, hosted, nodes
from tests.e2e.watch import status

__all__ = ["nodes"]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
async def test_host_outlives_its_node_and_its_end_fails_no_health_check(nodes, number):
    node = await nodes.start("a")
    command = (sys.executable, "-m", "crdtmesh.sdk.host", ACTORS, "--endpoint", node.grpc)
    host = await asyncio.create_subprocess_exec(*command)
    try:
        assert await eventually(lambda: hosted([node]))
        await node.kill()
        await node.start()
        assert await eventually(lambda: hosted([node]))
    finally:
        host.send_signal(number)
        await host.wait()

    async def has_no_host():
        return 0 == (await status(node)).hosts

    assert await eventually(has_no_host)
    async with aiohttp.request("GET", f"http://{node.http}/health/ready") as response:
        assert 200 == response.status
    assert 0 == (await crdtmesh("status", endpoint=node.grpc)).code
