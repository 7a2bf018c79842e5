"""Every SDK leaves a node that falls silent, but only for a node that responds, and without repeating a write."""

import asyncio
import contextlib
import os
import signal
import sys

import pytest

from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source
from tests.sdks.relay import Relay

# For each line of its input, a program reads, increments or watches the counter $KEY, and prints values or the error.
IN_GO = """package main

import (
	"bufio"
	"context"
	"fmt"
	"os"

	. "example.com/crdtmesh"
)

func main() {
	ctx := context.Background()
	mesh, _ := Connect(ctx, At(os.Args[1:]...))
	defer mesh.Close()
	counter := mesh.State("s", os.Getenv("KEY"))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var entry *Entry
		var err error
		switch lines.Text() {
		case "watch":
			for entry := range counter.Watch(ctx, "PNCounter") {
				if entry != nil {
					fmt.Println(entry.Value)
				}
			}
		case "get":
			entry, err = counter.Get(ctx, "PNCounter")
		default:
			entry, err = counter.Update(ctx, "PNCounter", []Operation{Op("increment", 1)})
		}
		if err != nil {
			fmt.Println(CodeOf(err), err.(*Error).Outcome)
		} else {
			fmt.Println(entry.Value)
		}
	}
}
"""

IN_TYPESCRIPT = """
import { createInterface } from 'node:readline'
import { connect } from 'crdtmesh'

const mesh = connect({ addresses: process.argv.slice(2) })
const counter = mesh.state(`s/${process.env.KEY}`)
for await (const line of createInterface(process.stdin)) {
  if (line === 'watch') for await (const value of counter.watch()) if (value) console.log(String(value))
  const call = line === 'get' ? counter.get() : counter.update('PNCounter', [['increment', 1]])
  console.log(await call.then(String, (error) => `${error.code} ${error.outcome}`))
}
mesh.close()
"""

IN_PYTHON = """
import asyncio, os, sys
from crdtmesh.sdk import CallError, Client

async def main():
    async with Client(*sys.argv[1:]) as client:
        counter = client.counter("s", os.environ["KEY"])
        while line := await asyncio.to_thread(sys.stdin.readline):
            if line.strip() == "watch":
                async for event in client.watch("s", os.environ["KEY"]):
                    if event.value:
                        print(event.value, flush=True)
            try:
                print(await (counter.get() if line.strip() == "get" else counter.increment(1)), flush=True)
            except CallError as error:
                print(error.code, error.outcome, flush=True)

asyncio.run(main())
"""


@pytest.fixture(scope="module", params=["python", "go", "typescript"])
def command(request):
    if request.param == "python":
        return sys.executable, "-c", IN_PYTHON
    return build_source(request, "silence", go=IN_GO, typescript=IN_TYPESCRIPT)


class Program:
    def __init__(self, process):
        self.process = process

    def send(self, name):
        self.process.stdin.write(f"{name}\n".encode())

    async def output(self):
        return (await self.process.stdout.readline()).decode().strip()

    async def step(self, name):
        self.send(name)
        return await self.output()


class CongestedRelay:
    """Forwards TCP connections to a node, and can delay those that are open, as a large message on a slow link does."""

    def __init__(self, node):
        self.node = node
        self.transports = []

    def delay(self, seconds):
        for transport in self.transports:
            transport.pause_reading()
            asyncio.get_running_loop().call_later(seconds, transport.resume_reading)

    async def serve(self, reader, writer):
        self.transports.append(writer.transport)
        await Relay(self.node).serve(reader, writer)


@pytest.mark.sampled(1)
async def test_client_leaves_only_a_silent_node_and_only_if_another_node_responds(command, tmp_path):
    # The nodes are not linked, so a counter shows where each update was applied.
    a, b = (NurseryNode(name, tmp_path, cluster=name, arguments=("--discovery", "none")) for name in "ab")
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        for node in (a, b):
            exits.push_async_callback(node.kill)
        await asyncio.gather(a.start(), b.start())
        relay = CongestedRelay(a)
        server = await asyncio.start_server(relay.serve, "127.0.0.1")
        exits.callback(server.close)

        async def start(key, *addresses):
            pipe, env = asyncio.subprocess.PIPE, {**os.environ, "KEY": key}
            process = await asyncio.create_subprocess_exec(*command, *addresses, stdin=pipe, stdout=pipe, env=env)
            exits.push_async_callback(process.wait)
            exits.callback(lambda: process.returncode is not None or process.kill())
            return Program(process)

        program = await start("n", f"127.0.0.1:{server.sockets[0].getsockname()[1]}", b.grpc)
        watcher = await start("n", a.grpc, b.grpc)
        paused = await start("paused", a.grpc, b.grpc)
        single = await start("single", a.grpc)
        for each in (program, paused, single):
            assert "1" == await each.step("add")

        relay.delay(2.2)
        assert "2" == await program.step("add"), "a congested connection is not a silent node"
        for count in range(3, 11):
            assert str(count) == await program.step("add")

        for node in (a, b):
            node.signal(signal.SIGSTOP)
        asyncio.get_running_loop().call_later(2.2, a.signal, signal.SIGCONT)
        assert "11" == await program.step("add"), "the client waits while no other node responds"
        b.signal(signal.SIGCONT)
        assert "11" == await watcher.step("watch")

        a.signal(signal.SIGSTOP)
        single.send("add")
        paused.send("add")
        await asyncio.sleep(0.5)
        paused.process.send_signal(signal.SIGSTOP)
        assert "connection_lost unknown" == await program.step("add")
        assert "1" == await program.step("add"), "the lost update is not repeated"
        assert "1" == await watcher.output()
        a.signal(signal.SIGCONT)
        # This call would have timed out if the watch had waited for the connection's keepalive.
        assert "2" == await single.output(), "a client with one address waits for its node"
        paused.process.send_signal(signal.SIGCONT)
        assert "2" == await paused.output(), "a client's own pause is not silence"

        b.signal(signal.SIGSTOP)
        assert await program.step("get") in {"11", "12"}, "a read is repeated"
        program.process.stdin.close()
        assert 0 == await program.process.wait()
