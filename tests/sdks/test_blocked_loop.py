"""A TypeScript handler may block the event loop for longer than the node waits for the answer to a ping."""

import asyncio
import contextlib

from crdtmesh.sdk.client.client import Client
from tests.e2e.conftest import Nodes

HOST = """
import { actor, connect, Stateless } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
await mesh.serve('s', actor('work', Stateless, {
  echo: (_, value) => value,
  async block(_, __, turn) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 17_000)
    const [attempt] = await Promise.all([mesh.actor('s/work').echo(turn.attempt), mesh.publish('s/done')])
    return attempt
  },
}))
console.log('ready')
"""


async def test_job_that_blocks_runs_once_and_can_make_calls_afterwards(typescript, tmp_path):
    path = typescript / "blocked_loop.js"
    path.write_text(HOST)
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a")
        client = await exits.enter_async_context(Client(node.grpc))
        host = await asyncio.create_subprocess_exec("node", path, node.grpc, stdout=asyncio.subprocess.PIPE)
        exits.push_async_callback(host.wait)
        exits.callback(host.kill)
        assert b"ready\n" == await host.stdout.readline()
        job = await client.submit("s", "work", "block")
        assert 1 == await job.result()
