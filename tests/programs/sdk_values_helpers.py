"""What `test_sdk_values` shares with other tests."""

import asyncio
import contextlib

from crdtmesh.sdk import Client


@contextlib.asynccontextmanager
async def served(nodes, *command):
    node = await nodes.start("north")
    host = await asyncio.create_subprocess_exec(*command, node.grpc, stdout=asyncio.subprocess.PIPE)
    try:
        async with asyncio.timeout(120), Client(node.grpc) as client:
            assert b"serving\n" == await host.stdout.readline()
            yield client
    finally:
        host.kill()
        await host.wait()
