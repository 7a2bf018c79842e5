"""Per-node actors and expiring work in Go and TypeScript, on a real node."""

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
	"time"

	"example.com/crdtmesh"
)

func main() {
	ctx := context.Background()
	mesh, _ := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	gateway := crdtmesh.NewActor("gateway", crdtmesh.Stateless).PerNode()
	gateway.Handle("start", func(ctx context.Context, _ *crdtmesh.None) error {
		turn := crdtmesh.TurnOf(ctx)
		turn.Effect(turn.Actor("gateway"), "slow", nil, crdtmesh.Expires(time.Minute))
		turn.Effect(turn.Actor("gateway"), "open", nil, crdtmesh.Expires(300*time.Millisecond))
		return nil
	})
	gateway.Handle("slow", func(context.Context, *crdtmesh.None) error { time.Sleep(time.Second); return nil })
	gateway.Handle("open", func(context.Context, *crdtmesh.None) error { return nil })
	if _, err := mesh.Serve(ctx, "s", gateway.CronExpiring("0 5 1 7 *", "UTC", "slow", time.Minute)); err != nil {
		panic(err)
	}
	here, soon := crdtmesh.OnNode("a"), crdtmesh.Expires(time.Minute)
	if err := crdtmesh.Send(ctx, mesh.Actor("s", "gateway"), "start", nil, here, soon); err != nil {
		panic(err)
	}
	select {}
}
"""

IN_TYPESCRIPT = """
import { setTimeout as sleep } from 'node:timers/promises'
import { actor, connect, Stateless } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
await mesh.serve('s', actor('gateway', Stateless, {
  start(_, __, turn) {
    turn.effect('gateway', 'slow', undefined, { expires: 60 })
    turn.effect('gateway', 'open', undefined, { expires: 0.3 })
  },
  slow: () => sleep(1000),
  open() {},
}, { perNode: true, crons: { slow: ['0 5 1 7 *', 'UTC', 60] } }))
await mesh.send('s/gateway', 'start', undefined, { node: 'a', expires: 60 })
"""


@pytest.fixture(params=["go", "typescript"])
def command(request):
    return build_source(request, "offline", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_effect_for_the_own_node_expires_behind_a_slow_turn(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a")
        client = await exits.enter_async_context(Client(node.grpc))
        host = await asyncio.create_subprocess_exec(*command, node.grpc)
        exits.push_async_callback(host.wait)
        exits.callback(host.kill)

        async def dead_letters():
            return [each for each in await client.kept_calls() if each.phase == "given up"]

        assert await eventually(dead_letters)
        (letter,) = await dead_letters()
        assert "open" == letter.action
        assert "expired" in letter.reason
        assert ["a"] == [each.name for each in await client.instances("s", parent="gateway")]
