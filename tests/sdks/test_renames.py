"""A Go or TypeScript release renames the template and the action of a Python release, on a real node."""

import asyncio
import contextlib

import pytest

from crdtmesh.sdk import Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.e2e.releases import named
from tests.sdks.programs import build_source

IN_GO = """package main

import (
	"context"
	"os"

	"example.com/crdtmesh"
)

type Sales struct {
	Numbers []int `json:"numbers"`
}

func main() {
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	cart := crdtmesh.NewActor("cart", crdtmesh.Own[Sales]).Template().Was("basket").ActionWas("put", "add")
	cart.Handle("put", func(_ context.Context, state *crdtmesh.Opaque[Sales], number int) ([]int, error) {
		state.Value.Numbers = append(state.Value.Numbers, number)
		return state.Value.Numbers, nil
	})
	if _, err := mesh.Serve(context.Background(), "shop", cart); err != nil {
		panic(err)
	}
	select {}
}
"""

IN_TYPESCRIPT = """
import { actor, connect, opaque } from 'crdtmesh'
await connect({ addresses: process.argv[2] }).serve('shop', actor('cart', opaque(() => ({ numbers: [] })), {
  put(state, number) {
    state.value.numbers.push(number)
    return state.value.numbers
  },
}, { template: true, was: 'basket', actionsWere: { put: 'add' } }))
"""


@pytest.fixture(params=["go", "typescript"])
def command(request):
    return build_source(request, "renames", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_old_and_new_names_reach_the_state_of_the_earlier_release(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a", "--actors", named("first"))
        client = await exits.enter_async_context(Client(node.grpc))
        await client.invoke("shop", "ann", "add", {"number": 1}, parent="basket")
        host = await asyncio.create_subprocess_exec(*command, node.grpc)
        exits.push_async_callback(host.wait)
        exits.callback(host.kill)

        async def is_renamed():
            return any(actor.name == "cart" for actor in await client.actors())

        assert await eventually(is_renamed)
        assert [1, 2] == await client.invoke("shop", "ann", "put", 2, parent="cart")
        assert [1, 2, 3] == await client.invoke("shop", "ann", "add", 3, parent="basket")
