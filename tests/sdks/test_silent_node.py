"""Every SDK leaves a node that falls silent, but only for a node that responds, and without repeating a write."""

import asyncio
import contextlib
import signal
import sys

import pytest

from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source

# For each line of its input, a program reads or increments a counter, and prints the value or the error.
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
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var entry *Entry
		var err error
		if lines.Text() == "get" {
			entry, err = mesh.State("s", "n").Get(ctx, "PNCounter")
		} else {
			entry, err = mesh.State("s", "n").Update(ctx, "PNCounter", []Operation{Op("increment", 1)})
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
const counter = mesh.state('s/n')
for await (const line of createInterface(process.stdin)) {
  const call = line === 'get' ? counter.get() : counter.update('PNCounter', [['increment', 1]])
  console.log(await call.then(String, (error) => `${error.code} ${error.outcome}`))
}
mesh.close()
"""

IN_PYTHON = """
import asyncio, sys
from crdtmesh.sdk import CallError, Client

async def main():
    async with Client(*sys.argv[1:]) as client:
        counter = client.counter("s", "n")
        while line := await asyncio.to_thread(sys.stdin.readline):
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


async def test_client_leaves_a_silent_node_if_another_node_responds(command, tmp_path):
    # The nodes are not linked, so the counter shows where each update was applied.
    a, b = (NurseryNode(name, tmp_path, cluster=name, arguments=("--discovery", "none")) for name in "ab")
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        for node in (a, b):
            exits.push_async_callback(node.kill)
        await asyncio.gather(a.start(), b.start())
        pipe = asyncio.subprocess.PIPE
        program = await asyncio.create_subprocess_exec(*command, a.grpc, b.grpc, stdin=pipe, stdout=pipe)
        exits.push_async_callback(program.wait)
        exits.callback(lambda: program.returncode is not None or program.kill())

        async def step(name):
            program.stdin.write(f"{name}\n".encode())
            return (await program.stdout.readline()).decode().strip()

        for count in range(1, 11):
            assert str(count) == await step("add")

        for node in (a, b):
            node.signal(signal.SIGSTOP)
        asyncio.get_running_loop().call_later(2.2, a.signal, signal.SIGCONT)
        assert "11" == await step("add"), "the client waits while no other node responds"
        b.signal(signal.SIGCONT)

        a.signal(signal.SIGSTOP)
        assert "connection_lost unknown" == await step("add")
        assert "1" == await step("add"), "the lost update is not repeated"
        a.signal(signal.SIGCONT)

        b.signal(signal.SIGSTOP)
        assert await step("get") in {"11", "12"}, "a read is repeated"
        program.stdin.close()
        assert 0 == await program.wait()
