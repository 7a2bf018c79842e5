"""Go and TypeScript follow the page tokens of a list of durable work."""

import asyncio

import pytest

from crdtmesh.sdk import Client, Context, System, action
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted
from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source

system = System("shop")


@system.actor("mail")
class Mail:
    @action
    def remind(self, ctx: Context) -> None:
        pass


IN_GO = """package main

import (
	"context"
	"fmt"
	"os"

	. "example.com/crdtmesh"
)

func main() {
	ctx := context.Background()
	mesh, _ := Connect(ctx, At(os.Args[1]))
	defer mesh.Close()
	next, _ := mesh.KeptCalls(ctx)
	all, _ := mesh.AllKeptCalls(ctx)
	ids := map[string]bool{}
	for _, call := range all {
		ids[call.ID] = true
	}
	fmt.Println(len(next), len(all), len(ids))
}
"""

IN_TYPESCRIPT = """
import { connect } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const [next, all] = [await mesh.keptCalls(), await mesh.allKeptCalls()]
console.log([next.length, all.length, new Set(all.map((call) => call.id)).size].join(' '))
mesh.close()
"""


@pytest.fixture(scope="module", params=["go", "typescript"])
def command(request):
    return build_source(request, "lists", go=IN_GO, typescript=IN_TYPESCRIPT)


@pytest.mark.sampled(1)
async def test_all_calls_are_listed_once_and_the_default_list_keeps_its_limit(command, tmp_path):
    node = NurseryNode(
        "a",
        tmp_path,
        cluster="lists",
        arguments=("--discovery", "none", "--actors", "tests.sdks.test_long_lists:system"),
    )
    try:
        await node.start()
        assert await eventually(lambda: hosted([node]))
        async with Client(node.grpc, timeout=60) as client:
            for _ in range(11):
                await asyncio.gather(*(client.send("shop", "mail", "remind", delay=3_600) for _ in range(100)))
        program = await asyncio.create_subprocess_exec(*command, node.grpc, stdout=asyncio.subprocess.PIPE)
        printed, _ = await program.communicate()
    finally:
        await node.kill()

    assert "1000 1100 1100" == printed.decode().strip()
