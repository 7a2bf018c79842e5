"""Rate limits and requested retries in Go and TypeScript, on a real node."""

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
	"fmt"
	"os"
	"time"

	"example.com/crdtmesh"
)

func main() {
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	runs := 0
	busy := func(ctx context.Context, _ *crdtmesh.None) ([]int, error) {
		if runs++; runs < 3 {
			return nil, fmt.Errorf("sending: %w", crdtmesh.RetryAfter(100*time.Millisecond))
		}
		return []int{runs, crdtmesh.TurnOf(ctx).Attempt()}, nil
	}
	bad := crdtmesh.NewActor("bad", crdtmesh.Stateless).Handle("busy", busy).Rate("busy", "5/ms")
	if _, err := mesh.Serve(context.Background(), "s", bad); err == nil {
		panic("a malformed rate was accepted")
	}
	work := crdtmesh.NewActor("work", crdtmesh.Stateless).Handle("busy", busy)
	work.Handle("rare", func(context.Context, *crdtmesh.None) error { return nil }).Rate("rare", "1/h")
	if _, err := mesh.Serve(context.Background(), "s", work); err != nil {
		panic(err)
	}
	select {}
}
"""

IN_TYPESCRIPT = """
import assert from 'node:assert'
import { actor, connect, RetryAfter, Stateless } from 'crdtmesh'
assert.throws(() => actor('bad', Stateless, { x() {} }, { rates: { x: '5/ms' } }), RangeError)
assert.throws(() => new RetryAfter('soon'), RangeError)
assert.equal(new RetryAfter('120').values.delay_ms, 120_000)
let runs = 0
await connect({ addresses: process.argv[2] }).serve('s', actor('work', Stateless, {
  busy(_, __, turn) {
    if (++runs < 3) throw new RetryAfter(runs === 1 ? 0.1 : new Date().toUTCString())
    return [runs, turn.attempt]
  },
  rare() {},
}, { rates: { rare: '1/h' } }))
"""


@pytest.fixture(params=["go", "typescript"])
def command(request):
    return build_source(request, "rates", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_rate_holds_a_job_back_and_a_requested_retry_uses_no_attempt(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a")
        client = await exits.enter_async_context(Client(node.grpc))
        host = await asyncio.create_subprocess_exec(*command, node.grpc)
        exits.push_async_callback(host.wait)
        exits.callback(host.kill)
        assert await eventually(client.actors)

        await (await client.submit("s", "work", "rare")).result()
        held = await client.submit("s", "work", "rare")
        assert [3, 1] == await (await client.submit("s", "work", "busy")).result()
        assert "waiting" == (await held.status()).phase
