"""The effects of `init`, and the job ids of a retried task, in Go and TypeScript on a real node."""

import asyncio
import contextlib

import pytest

from crdtmesh.sdk.client.client import Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.sdks.programs import build_source

IN_GO = """package main

import (
	"context"
	"os"

	"example.com/crdtmesh"
)

func main() {
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	var ids []string
	work := crdtmesh.NewActor("work", crdtmesh.Stateless).InitEffects()
	work.Handle("init", func(ctx context.Context, _ *crdtmesh.None) error {
		turn := crdtmesh.TurnOf(ctx)
		turn.Submit(turn.Actor("work"), "echo", "welcome", crdtmesh.WithJobID("of-init"))
		return nil
	})
	work.Handle("echo", func(_ context.Context, _ *crdtmesh.None, text string) (string, error) { return text, nil })
	work.Handle("order", func(ctx context.Context, _ *crdtmesh.None) ([]string, error) {
		turn := crdtmesh.TurnOf(ctx)
		if ids = append(ids, turn.Submit(turn.Actor("work"), "echo", "invoice")); len(ids) < 2 {
			return nil, crdtmesh.RetryAfter(0)
		}
		return ids, nil
	})
	if _, err := mesh.Serve(context.Background(), "s", work); err != nil {
		panic(err)
	}
	select {}
}
"""

IN_TYPESCRIPT = """
import { actor, connect, RetryAfter, Stateless } from 'crdtmesh'
const ids = []
await connect({ addresses: process.argv[2] }).serve('s', actor('work', Stateless, {
  init: (_, __, turn) => turn.submit('work', 'echo', 'welcome', { id: 'of-init' }),
  echo: (_, text) => text,
  order(_, __, turn) {
    if (ids.push(turn.submit('work', 'echo', 'invoice')) < 2) throw new RetryAfter(0.1)
    return ids
  },
}, { initEffects: true }))
"""


@pytest.fixture(params=["go", "typescript"])
def command(request):
    return build_source(request, "requested", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_init_submits_its_job_and_a_retry_names_the_same_job(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a")
        client = await exits.enter_async_context(Client(node.grpc))
        host = await asyncio.create_subprocess_exec(*command, node.grpc)
        exits.push_async_callback(host.wait)
        exits.callback(host.kill)
        assert await eventually(client.actors)

        first, second = await (await client.submit("s", "work", "order")).result()

        assert first == second
        assert "invoice" == await client.job(first).result()
        assert "welcome" == await client.job("of-init").result()
