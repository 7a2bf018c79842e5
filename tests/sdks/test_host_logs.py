"""Go and TypeScript hosts log failures with their calls, pass a trace on, and warn about init actions."""

from __future__ import annotations

import asyncio
import contextlib
import re
from asyncio.subprocess import PIPE
from pathlib import Path

import pytest

from crdtmesh.sdk import Client
from tests.e2e.conftest import Nodes
from tests.sdks.driver import ANSWER_TIMEOUT_S
from tests.sdks.programs import build_source

TRACE = "0af7651916cd43dd8448eb211c80319c"
HOPS = ("call", "nested", "send", "submit", "effect")

GO = """package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"example.com/crdtmesh"
)

func main() {
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	front := crdtmesh.NewActor("front", crdtmesh.PNCounter)
	front.Handle("setup", func(_ context.Context, state *crdtmesh.Counter) error {
		state.Increment(1)
		return nil
	})
	front.Handle("start", func(ctx context.Context, _ *crdtmesh.Counter) error {
		turn, ann := crdtmesh.TurnOf(ctx), mesh.Actor("post", "ann").Of("back")
		_, _ = crdtmesh.Call[any](ctx, ann, "call", "secret")
		_ = turn.Call(ctx, ann, "nested", nil, nil)
		_ = crdtmesh.Send(ctx, ann, "send", nil)
		_, _ = crdtmesh.Submit(ctx, ann, "submit", nil)
		turn.Effect(ann, "effect", nil)
		return nil
	})
	back := crdtmesh.NewActor("back", crdtmesh.Stateless).Template()
	for _, hop := range os.Args[2:] {
		back.Handle(hop, func(context.Context, *crdtmesh.None) error { return errors.New("broken") })
	}
	host, _ := mesh.Serve(context.Background(), "post", front, back)
	fmt.Println("ready")
	_ = host.Wait()
}
"""

TYPESCRIPT = """
import { actor, connect, PNCounter, Stateless } from 'crdtmesh'
const [, , addresses, ...hops] = process.argv
const mesh = connect({ addresses })
const front = actor('front', PNCounter, {
  setup: (state) => state.increment(),
  async start(_, __, turn) {
    const options = { template: 'back' }
    await mesh.actor('post/ann', options).call('secret').catch(() => {})
    await turn.call('ann', 'nested', undefined, options).catch(() => {})
    await mesh.send('post/ann', 'send', undefined, options)
    await mesh.submit('post/ann', 'submit', undefined, options)
    turn.effect('ann', 'effect', undefined, options)
  },
})
const failing = Object.fromEntries(hops.map((hop) => [hop, () => Promise.reject(new Error('broken'))]))
await mesh.serve('post', front, actor('back', Stateless, failing, { template: true }))
console.log('ready')
"""


@pytest.fixture(params=["go", "typescript"])
def command(request: pytest.FixtureRequest) -> list[str]:
    return build_source(request, "logs", go=GO, typescript=TYPESCRIPT)


@pytest.fixture
async def log(command: list[str], tmp_path: Path) -> str:
    """The log of a host whose handler has made a failing call of each kind."""
    nodes = Nodes(tmp_path)
    lines: list[str] = []
    async with contextlib.AsyncExitStack() as stack, asyncio.timeout(ANSWER_TIMEOUT_S):
        stack.push_async_callback(nodes.kill)
        node = await nodes.start("a")
        host = await asyncio.create_subprocess_exec(*command, node.grpc, *HOPS, stdout=PIPE, stderr=PIPE)
        stack.push_async_callback(host.wait)
        stack.callback(host.kill)
        await host.stdout.readline()
        async with Client(node.grpc) as client:
            await client.invoke("post", "front", "setup")
            await client.invoke("post", "front", "start", metadata={"traceparent": f"00-{TRACE}-b7ad6b7169203331-01"})
        while sum("broken" in line for line in lines) < len(HOPS):
            lines.append((await host.stderr.readuntil()).decode())
    return "".join(lines).replace('"', "")


async def test_host_logs_each_failure_with_its_trace_and_each_warning_once(log: str) -> None:
    for hop in HOPS:
        assert re.search(f"system=post actor=back instance=ann action={hop} attempt=1 .*trace_id={TRACE}", log), hop
    assert re.search(r"action=submit .*job_id=\w", log)
    assert "secret" not in log
    assert 1 == log.count("post/front: the action setup runs by itself")
    assert 1 == log.count("post/front: the action setup changes a CRDT state")
