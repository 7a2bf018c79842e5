"""A contract makes ordinary Go and TypeScript actors a source and a projection with a view, on a real node."""

import asyncio
import contextlib

import aiohttp
import pytest

from crdtmesh.sdk import Client
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes
from tests.sdks.programs import build_source

CONTRACT = """syntax = "proto3";
package depot;
import "google/api/annotations.proto";
import "spawn/actors/extensions.proto";
message Item { string sku = 1 [(spawn.actors.actor_id) = true]; int32 count = 2; int32 seen = 3; }
message Ask { int32 least = 1; }
message Items { repeated Item items = 1; }
service Shelf {
  option (spawn.actors.actor) = { kind: UNNAMED, stateful: true, state_type: ".depot.Item", sourceable: true };
}
service Misfit {
  option (spawn.actors.actor) = { kind: PROJECTION, subjects: [{ actor: "StockList", source_action: "Note" }] };
}
service StockList {
  option (spawn.actors.actor) = {
    kind: PROJECTION, stateful: true, state_type: ".depot.Item",
    subjects: [{ actor: "Shelf", source_action: "Put", action: "Note" }]
  };
  rpc Many(Ask) returns (Items) {
    option (spawn.actors.view) = { query: "SELECT * FROM stock_list WHERE count >= :least", map_to: "items" };
    option (google.api.http) = { get: "/many" };
  }
}
"""

IN_GO = """package main

import (
	"context"
	"os"

	"example.com/crdtmesh"
)

type Item struct {
	Sku   string `json:"sku"`
	Count int    `json:"count"`
	Seen  int    `json:"seen"`
}

func put(_ context.Context, state *crdtmesh.Opaque[Item], item Item) (bool, error) {
	state.Value = Item{Sku: item.Sku, Count: state.Value.Count + item.Count}
	return true, nil
}

func note(_ context.Context, state *crdtmesh.Opaque[Item], item Item) (bool, error) {
	state.Value = Item{Sku: item.Sku, Count: item.Count, Seen: state.Value.Seen + 1}
	return true, nil
}

func main() {
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	shelf := crdtmesh.NewActor("Shelf", crdtmesh.Own[Item]).Template()
	shelf.Handle("Put", put)
	shelf.Handle("Correct", put)
	list := crdtmesh.NewActor("StockList", crdtmesh.Own[Item])
	list.Handle("Note", note)
	if _, err := mesh.Serve(context.Background(), "shop", shelf, list); err != nil {
		panic(err)
	}
	select {}
}
"""

IN_TYPESCRIPT = """
import { actor, connect, opaque } from 'crdtmesh'
const item = opaque(() => ({ sku: '', count: 0, seen: 0 }))
function Put(state, { sku, count }) {
  state.value = { sku, count: state.value.count + count }
}
function Note(state, { sku, count }) {
  state.value = { sku, count, seen: state.value.seen + 1 }
}
const shelf = actor('Shelf', item, { Put, Correct: Put }, { template: true })
await connect({ addresses: process.argv[2] }).serve('shop', shelf, actor('StockList', item, { Note }))
"""


@pytest.fixture(params=["go", "typescript"])
def command(request):
    return build_source(request, "projections", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_view_has_the_state_after_each_subject_action_also_after_a_rebuild(command, tmp_path):
    (tmp_path / "depot.proto").write_text(CONTRACT)
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a", "--protos", str(tmp_path / "depot.proto"), "--system", "shop")
        client = await exits.enter_async_context(Client(node.grpc))
        host = await asyncio.create_subprocess_exec(*command, node.grpc)
        exits.push_async_callback(host.wait)
        exits.callback(host.kill)
        assert await eventually(client.actors)

        async def has_row():
            async with aiohttp.request("GET", f"http://{node.http}/many?least=1") as response:
                return await response.json() == {"items": [{"sku": "tea", "count": 9, "seen": 2}]}

        for action in ("Put", "Correct", "Put"):
            await client.invoke("shop", "tea", action, {"sku": "tea", "count": 3}, parent="Shelf")
        assert await eventually(has_row)

        rebuilt = await crdtmesh("actors", "rebuild", "shop/StockList", endpoint=node.grpc)
        assert 0 == rebuilt.code, rebuilt.err
        assert await eventually(has_row)
        warnings = [warning for warning in (await client.status()).warnings if "shop/" in warning]
        assert ["the projection shop/Misfit gets no events from 'StockList', which is not sourceable"] == warnings
