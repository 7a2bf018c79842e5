"""Hosts and readers of all SDKs give prefetched messages back, although their handlers block."""

from __future__ import annotations

import asyncio
import contextlib
import sys

import pytest

from crdtmesh.sdk.client.client import Client
from tests.e2e.conftest import Nodes
from tests.sdks.programs import build_source

MESSAGES = 60

IN_GO = """package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"example.com/crdtmesh"
)

func main() {
	ctx := context.Background()
	mesh, _ := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	if os.Args[2] == "reader" {
		fmt.Println("ready")
		for message := range crdtmesh.ConsumeWithPrefetch[int](ctx, mesh, "s", "read", "reader", 50) {
			fmt.Println(message.Value)
			time.Sleep(200 * time.Millisecond)
			_ = message.Accept(nil)
		}
	}
	mail := crdtmesh.NewActor("mail", crdtmesh.Stateless)
	mail.Handle("send", func(_ context.Context, _ *crdtmesh.None, number int) error {
		fmt.Println(number)
		time.Sleep(200 * time.Millisecond)
		return nil
	})
	host, _ := mesh.Serve(ctx, "s", mail.Listen("hosted", "send").Prefetch(50))
	fmt.Println("ready")
	_ = host.LeaveOnSignal(time.Minute)
}
"""

IN_TYPESCRIPT = """
import { actor, connect, Stateless } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
function send(_, number) {
  console.log(String(number))
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200)
}
if (process.argv[3] === 'reader') {
  console.log('ready')
  for await (const message of mesh.subscribe('s/read', { name: 'reader', prefetch: 50 })) {
    message.accept(send(undefined, message.value))
  }
}
const host = await mesh.serve('s', actor('mail', Stateless, { send }, { listens: { hosted: 'send' }, prefetch: 50 }))
const left = host.leaveOnSignal({ drainTimeout: 60 })
console.log('ready')
await left
mesh.close()
"""

IN_PYTHON = """
import asyncio, signal, sys, time
from crdtmesh.sdk import Client, Context, System, listens
from crdtmesh.sdk.host.host import Host

system = System("s")

@system.actor("mail")
class Mail:
    @listens("hosted", prefetch=50)
    def send(self, ctx: Context, number: int) -> None:
        print(number)
        time.sleep(0.2)

async def main():
    if sys.argv[2] == "reader":
        print("ready")
        async with Client(sys.argv[1]) as client:
            async for message in client.subscribe("s", "read", name="reader", prefetch=50):
                await message.accept(Mail().send(None, message.value))
    host = Host(system, sys.argv[1], drain_timeout_s=60)
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, host.stop)
    serving = asyncio.create_task(host.run())
    await host.registered.wait()
    print("ready")
    await serving

asyncio.run(main())
"""


@pytest.fixture(params=["go", "typescript", "python"])
def command(request):
    if request.param == "python":
        return [sys.executable, "-u", "-c", IN_PYTHON]
    return build_source(request, "prefetch", go=IN_GO, typescript=IN_TYPESCRIPT)


@pytest.mark.sampled(1)
async def test_leaving_host_and_slow_reader_give_back_what_they_have_not_started(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a")
        client = await exits.enter_async_context(Client(node.grpc))
        await client.create_subscription("s", "read", "reader")

        async def start_with_backlog(role, topic):
            program = await asyncio.create_subprocess_exec(*command, node.grpc, role, stdout=asyncio.subprocess.PIPE)
            exits.push_async_callback(program.wait)
            exits.callback(lambda: program.returncode is None and program.kill())
            assert b"ready\n" == await program.stdout.readline()
            await asyncio.gather(*(client.publish("s", topic, number, write="majority") for number in range(MESSAGES)))
            return program, int(await program.stdout.readline())

        taken_over = []

        async def take_over():
            async for message in client.subscribe("s", "read", name="reader"):
                taken_over.append(message.value)
                await message.accept()

        reader, first = await start_with_backlog("reader", "read")
        exits.callback(asyncio.create_task(take_over()).cancel)
        while await client.kept_calls():  # noqa: ASYNC110 - polls another process
            await asyncio.sleep(0.1)
        reader.kill()
        handled = [first, *map(int, (await reader.stdout.read()).split())]
        assert list(range(MESSAGES)) == sorted(handled + taken_over)
        assert len(handled) < 40

        host, first = await start_with_backlog("host", "hosted")
        host.terminate()
        handled = [first, *(await host.stdout.read()).split()]
        assert 0 == await host.wait()
        assert len(handled) < 30
        assert MESSAGES - len(handled) == len(await client.kept_calls())
