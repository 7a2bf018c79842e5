"""Graceful shutdown of hosts in Go and TypeScript, on a real node."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from crdtmesh.sdk.client.client import Client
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
	work := crdtmesh.NewActor("work", crdtmesh.Stateless)
	work.Handle("who", func(context.Context, *crdtmesh.None) (int, error) { return os.Getpid(), nil })
	work.Handle("finish", func(ctx context.Context, _ *crdtmesh.None) (int, error) {
		fmt.Println("begun")
		<-crdtmesh.TurnOf(ctx).ShuttingDown()
		time.Sleep(300 * time.Millisecond)
		return crdtmesh.Call[int](ctx, mesh.Actor("s", "work"), "who", nil)
	})
	work.Handle("hang", func(context.Context, *crdtmesh.None) error {
		fmt.Println("begun")
		time.Sleep(time.Hour)
		return nil
	})
	host, err := mesh.Serve(context.Background(), "s", work)
	if err != nil {
		panic(err)
	}
	timeout, _ := time.ParseDuration(os.Args[2] + "s")
	fmt.Println("ready")
	if err := host.LeaveOnSignal(timeout); err != nil {
		panic(err)
	}
}
"""

IN_TYPESCRIPT = """
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { actor, connect, Stateless } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const host = await mesh.serve('s', actor('work', Stateless, {
  who: () => process.pid,
  async finish(_, __, turn) {
    console.log('begun')
    await once(turn.shutdownSignal, 'abort')
    await sleep(300)
    return mesh.actor('s/work').who()
  },
  async hang() {
    console.log('begun')
    await sleep(3_600_000)
  },
}))
const left = host.leaveOnSignal({ drainTimeout: Number(process.argv[3]) })
console.log('ready')
await left
process.exit(0)
"""


@pytest.fixture(params=["go", "typescript"])
def command(request):
    return build_source(request, "shutdown", go=IN_GO, typescript=IN_TYPESCRIPT)


@pytest.mark.sampled(1)
async def test_jobs_finish_within_the_drain_timeout_and_start_again_after_it(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a", "--drain-timeout-s", "60")
        client = await exits.enter_async_context(Client(node.grpc))

        async def start(drain_s):
            host = await asyncio.create_subprocess_exec(*command, node.grpc, drain_s, stdout=asyncio.subprocess.PIPE)
            exits.push_async_callback(host.communicate)
            exits.callback(lambda: host.returncode is not None or host.kill())
            return host

        async def begun(host):
            assert {b"ready\n", b"begun\n"} == {await host.stdout.readline(), await host.stdout.readline()}

        first = await start("600")
        assert b"ready\n" == await first.stdout.readline()
        job = await client.submit("s", "work", "finish")
        assert b"begun\n" == await first.stdout.readline()
        hanging = await client.submit("s", "work", "hang")
        assert b"begun\n" == await first.stdout.readline()
        first.terminate()
        assert first.pid == await job.result(), "a host that is finishing serves the calls of its jobs"
        await asyncio.sleep(0.6)
        assert first.returncode is None
        first.terminate()
        assert 0 == await first.wait()

        # More often than a job may lose its host: a host that returns a job is not lost.
        for _ in range(3):
            host = await start("0.1")
            await begun(host)
            host.terminate()
            assert 0 == await host.wait()
        last = await start("600")
        await begun(last)
        await hanging.cancel()

        await client.submit("s", "work", "finish")
        assert b"begun\n" == await last.stdout.readline()
        assert 0 == await asyncio.wait_for(node.stop(), 30), "the handler sees the shutdown of the node"
