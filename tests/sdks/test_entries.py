"""Go and TypeScript list and watch the instances of a template."""

from __future__ import annotations

import asyncio
import contextlib
import json

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk import Client
from crdtmesh.wire import payloads
from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source

# Each program prints the totals of all orders. It then watches the orders whose names begin with 100, and stops after
# its second snapshot.
IN_GO = """package main

import (
	"context"
	"encoding/json"
	"os"

	. "example.com/crdtmesh"
)

func main() {
	ctx, out := context.Background(), json.NewEncoder(os.Stdout)
	mesh, _ := Connect(ctx, At(os.Args[1]))
	defer mesh.Close()
	totals := []int{}
	for entry, err := range mesh.Entries("shop", "").Of("order").List(ctx, AtMajority()) {
		if err != nil {
			panic(err)
		}
		order, _ := As[struct{ Total int }](entry.Value)
		totals = append(totals, order.Total)
	}
	_ = out.Encode(totals)
	snapshots := 0
	for event, err := range mesh.Entries("shop", "100").Of("order").Watch(ctx) {
		if err != nil {
			panic(err)
		}
		_ = out.Encode([]any{event.Kind, event.Template, event.Name, event.Value})
		if event.Kind == WatchComplete {
			if snapshots++; snapshots == 2 {
				break
			}
		}
	}
}
"""

IN_TYPESCRIPT = """
import { connect } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const totals = []
for await (const { value } of mesh.entries('shop').of('order').list({ level: 'majority' })) totals.push(value.total)
console.log(JSON.stringify(totals))
let snapshots = 0
for await (const { kind, template = '', name = '', value } of mesh.entries('shop/100').of('order').watch()) {
  console.log(JSON.stringify([kind, template, name, value]))
  if (kind === 'complete' && ++snapshots === 2) break
}
mesh.close()
"""

ORDERS = 1_001  # one more than a page holds
SNAPSHOT = ["snapshot", "", "", None]
COMPLETE = ["complete", "", "", None]


@pytest.fixture(scope="module", params=["go", "typescript"])
def command(request):
    return build_source(request, "entries", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_instances_are_listed_in_pages_and_watched_across_a_restart(command, tmp_path):
    node = NurseryNode("a", tmp_path, cluster="entries", arguments=("--discovery", "none"))
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(180):
        exits.push_async_callback(node.kill)
        await node.start()
        client = await exits.enter_async_context(Client(node.grpc, timeout=60))

        def update(name, type_name, operation, argument, parent="order"):
            return client.state.update("shop", name, type_name, Operation(operation, (argument,)), parent=parent)

        states = {f"{total:04}": (*payloads.encode({"total": total}), {}) for total in range(ORDERS)}
        await asyncio.gather(*(update(name, "LWWRegister", "set", state) for name, state in states.items()))
        await update("1000", "PNCounter", "increment", 1, parent="orders")
        program = await asyncio.create_subprocess_exec(*command, node.grpc, stdout=asyncio.subprocess.PIPE)
        exits.push_async_callback(program.wait)
        exits.callback(lambda: program.returncode is not None or program.kill())

        async def expect(*lines):
            for line in lines:
                assert line == json.loads(await program.stdout.readline())

        await expect(list(range(ORDERS)))
        await expect(SNAPSHOT, ["present", "order", "1000", {"total": 1000}], COMPLETE)
        await update("100x", "ORSet", "add", "a")
        await expect(["changed", "order", "100x", ["a"]])
        await update("100x", "ORSet", "add", "b")
        await expect(["changed", "order", "100x", ["a", "b"]])
        await client.state.delete("shop", "1000", parent="order")
        await expect(["deleted", "order", "1000", None])
        await node.kill()
        await node.start()
        await expect(SNAPSHOT, ["present", "order", "100x", ["a", "b"]], COMPLETE)
        assert 0 == await program.wait()
