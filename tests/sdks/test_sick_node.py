"""The clients and hosts of every SDK leave a node that cannot write, if they have another address."""

import asyncio
import contextlib
import sys

import pytest

from crdtmesh.sdk import CallError, Client, StorageFailed
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted
from tests.e2e.disks import full_disk, needs_linux
from tests.e2e.shop import are_the_voters
from tests.sdks.programs import build_source

pytestmark = needs_linux

# A program prints the values of the counter `watched`. For each line of its input, it makes 20 concurrent updates and
# 20 concurrent calls, and prints their errors. In Go and TypeScript it also hosts the actor.
IN_GO = """package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sync"

	. "example.com/crdtmesh"
)

func main() {
	ctx := context.Background()
	mesh, _ := Connect(ctx, At(os.Args[1:]...))
	work := NewActor("work", Stateless)
	work.Handle("run", func(context.Context, *None) error { return nil })
	if _, err := mesh.Serve(ctx, "s", work); err != nil {
		panic(err)
	}
	go func() {
		for entry := range mesh.State("s", "watched").Watch(ctx, "PNCounter") {
			if entry != nil {
				fmt.Println(entry.Value)
			}
		}
	}()
	sum := mesh.State("s", "sum")
	report := func(_ any, err error) {
		if err != nil {
			fmt.Println(err)
		}
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var calls sync.WaitGroup
		for range 20 {
			calls.Go(func() { report(sum.Update(ctx, "PNCounter", []Operation{Op("increment", 1)})) })
			calls.Go(func() { report(Call[int](ctx, mesh.Actor("test", "count"), "add", 1)) })
		}
		calls.Wait()
		fmt.Println("done")
	}
}
"""

IN_TYPESCRIPT = """
import { createInterface } from 'node:readline'
import { actor, connect, Stateless } from 'crdtmesh'

const mesh = connect({ addresses: process.argv.slice(2) })
await mesh.serve('s', actor('work', Stateless, { run() {} }))
const watch = async () => {
  for await (const value of mesh.state('s/watched').watch()) if (value) console.log(String(value))
}
watch()
for await (const _ of createInterface(process.stdin)) {
  const pair = () => [mesh.state('s/sum').update('PNCounter', [['increment', 1]]), mesh.actor('test/count').add(1)]
  await Promise.all(Array.from({ length: 20 }).flatMap(pair).map((call) => call.catch(console.log)))
  console.log('done')
}
"""

IN_PYTHON = """
import asyncio, sys
from crdtmesh.sdk import Client

async def watch(client):
    async for event in client.watch("s", "watched"):
        if event.value:
            print(event.value, flush=True)

async def main():
    async with Client(*sys.argv[1:]) as client:
        watching = asyncio.create_task(watch(client))
        while await asyncio.to_thread(sys.stdin.readline):
            updates = [client.counter("s", "sum").increment(1) for _ in range(20)]
            await asyncio.gather(*updates, *[client.invoke("test", "count", "add", 1) for _ in range(20)])
            print("done", flush=True)

asyncio.run(main())
"""


@pytest.fixture(params=["python", "go", "typescript"])
def command(request):
    if request.param == "python":
        return sys.executable, "-c", IN_PYTHON
    return build_source(request, "sick_node", go=IN_GO, typescript=IN_TYPESCRIPT)


@pytest.mark.sampled(1)
async def test_program_moves_to_the_node_whose_disk_works(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        a = await nodes.start("a")
        b = await nodes.start("b", join=a, actors=True)
        assert await eventually(lambda: are_the_voters(a, b))
        assert await eventually(lambda: hosted([b]))
        at_a, at_b = [await exits.enter_async_context(Client(node.grpc)) for node in (a, b)]
        watched = at_b.counter("s", "watched")

        async def start():
            pipe = asyncio.subprocess.PIPE
            process = await asyncio.create_subprocess_exec(*command, a.grpc, b.grpc, stdin=pipe, stdout=pipe)
            exits.push_async_callback(process.wait)
            exits.callback(process.kill)
            return process

        async def is_hosted():
            with contextlib.suppress(CallError):
                await at_b.invoke("s", "work", "run")
                return True

        await watched.increment(1)
        early = await start()
        assert b"1\n" == await early.stdout.readline()

        exits.enter_context(full_disk(a))
        with pytest.raises(StorageFailed):
            await at_a.counter("s", "other").increment(1)
        await watched.increment(1)
        while (line := await early.stdout.readline()) == b"1\n":
            pass
        assert b"2\n" == line, "an idle watch moves"
        assert sys.executable in command or await eventually(is_hosted), "a host moves"

        late = await start()
        for process in (early, late):
            process.stdin.write(b"\n")
        assert b"done\n" == await early.stdout.readline()
        assert {b"2\n", b"done\n"} == {await late.stdout.readline(), await late.stdout.readline()}
        assert 40 == await at_b.counter("s", "sum").get()
        assert 40 == await at_b.invoke("test", "count", "value")
