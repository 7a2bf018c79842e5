"""Go and TypeScript read one key of a map, and test one element of a set."""

from __future__ import annotations

import asyncio
import json

import pytest

from crdtmesh.sdk import Client
from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source

# Each program makes enough calls for the later ones to be batched.
IN_GO = """package main

import (
	"context"
	"encoding/json"
	"os"

	. "example.com/crdtmesh"
)

func main() {
	ctx := context.Background()
	mesh, _ := Connect(ctx, At(os.Args[1]))
	defer mesh.Close()
	lookup := func(entry, key string) any {
		value, found, err := mesh.State("shop", entry).Lookup(ctx, "", key)
		if err != nil {
			return CodeOf(err)
		}
		return []any{found, value}
	}
	has := func(entry, typeName string, element any) bool {
		found, err := mesh.State("shop", entry).Contains(ctx, typeName, element)
		if err != nil {
			panic(err)
		}
		return found
	}
	for range 3 {
		_ = json.NewEncoder(os.Stdout).Encode([]any{
			lookup("prices", "tea"), lookup("prices", "air"), lookup("prices", "toString"), lookup("none", "tea"),
			lookup("tags", "tea"), has("prices", "LWWMap", "air"), has("tags", "ORSet", 1),
			has("tags", "ORSet", map[string]any{"a": 2}), has("tags", "ORSet", true), has("none", "ORSet", 1),
		})
	}
}
"""

IN_TYPESCRIPT = """
import { connect } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const lookup = (entry, key) =>
  mesh.state(`shop/${entry}`).lookup(key).then((value) => [value !== undefined, value], (error) => error.code)
const has = (entry, type, element) => mesh.state(`shop/${entry}`).has(element, { type })
for (let round = 0; round < 3; round++) {
  console.log(JSON.stringify(await Promise.all([
    lookup('prices', 'tea'), lookup('prices', 'air'), lookup('prices', 'toString'), lookup('none', 'tea'),
    lookup('tags', 'tea'), has('prices', 'LWWMap', 'air'), has('tags', 'ORSet', 1),
    has('tags', 'ORSet', { a: 2 }), has('tags', 'ORSet', true), has('none', 'ORSet', 1),
  ])))
}
mesh.close()
"""

EXPECTED = [[True, 3], [True, None], [False, None], [False, None], "invalid_request", True, True, True, False, False]


@pytest.fixture(scope="module", params=["go", "typescript"])
def command(request):
    return build_source(request, "lookups", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_keys_and_elements_are_looked_up(command, tmp_path):
    node = NurseryNode("a", tmp_path, cluster="lookups", arguments=("--discovery", "none"))
    try:
        await node.start()
        async with Client(node.grpc, timeout=60) as client:
            for key, price in (("tea", 3), ("air", None)):
                await client.map("shop", "prices").put(key, price)
            for element in (1, {"a": 2}):
                await client.set("shop", "tags").add(element)
        program = await asyncio.create_subprocess_exec(*command, node.grpc, stdout=asyncio.subprocess.PIPE)
        printed, _ = await program.communicate()
    finally:
        await node.kill()

    assert [EXPECTED] * 3 == [json.loads(line) for line in printed.splitlines()]
