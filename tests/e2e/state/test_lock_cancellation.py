"""A lock is released although its program ends right after a cancellation."""

import asyncio
import sys

import pytest

from crdtmesh.sdk import Client
from tests.e2e.conftest import Nodes

ASYNC = """
import asyncio, sys
from crdtmesh.sdk import Client

async def hold(client, inside):
    async with client.lock("test", sys.argv[2], ttl=600):
        inside.set()
        await asyncio.sleep({hold_s})

async def main():
    global task
    client, inside = Client(sys.argv[1]), asyncio.Event()
    task = asyncio.create_task(hold(client, inside))
    await inside.wait()
    for _ in range({steps}):
        await asyncio.sleep(0)
    {ending}

asyncio.run(main())
assert task.cancelled()
"""

BLOCKING = """
import asyncio, os, signal, sys
from crdtmesh.sdk.sync import Client

signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    with Client(sys.argv[1]) as client:
        lock = client.lock("test", sys.argv[2], ttl=600)
        write = lock._write

        async def interrupted(*arguments):
            lock._write = write
            os.kill(os.getpid(), signal.SIGINT)
            await asyncio.sleep(0.4)
            return await write(*arguments)

        with lock:
            lock._write = interrupted
except KeyboardInterrupt:
    pass
else:
    sys.exit("the interrupt was lost")
"""

BLOCKING_CLOSE = """
import sys
from crdtmesh.sdk.sync import Client

with Client(sys.argv[1]) as client, client.lock("test", sys.argv[2], ttl=600):
    client.close()
"""

CLOSE = "task.cancel(); await client.close()"

PROGRAMS = {
    "run_ends_inside_the_block": ASYNC.format(hold_s=600, steps=0, ending="pass"),
    "run_ends_before_the_release": ASYNC.format(hold_s=0, steps=0, ending="pass"),
    "run_ends_during_the_release": ASYNC.format(hold_s=0, steps=3, ending="pass"),
    "client_closes_inside_the_block": ASYNC.format(hold_s=600, steps=0, ending=CLOSE),
    "client_closes_during_the_release": ASYNC.format(hold_s=0, steps=2, ending=CLOSE),
    "blocking_client_is_interrupted": BLOCKING,
    "blocking_client_closes_inside_the_block": BLOCKING_CLOSE,
}


@pytest.mark.sampled(2)
@pytest.mark.parametrize("name", PROGRAMS)
async def test_lock_is_free_after_its_program_has_ended(nodes: Nodes, name: str) -> None:
    node = await nodes.start("a")
    arguments = ("-c", PROGRAMS[name], node.grpc, name)
    program = await asyncio.create_subprocess_exec(sys.executable, *arguments, stderr=asyncio.subprocess.PIPE)
    _, errors = await program.communicate()
    assert "" == errors.decode()
    assert 0 == program.returncode
    async with Client(node.grpc) as client, client.lock("test", name, wait=0):
        pass
