"""Each SDK refuses expiry and per-node actors at a real node of the previous release, and names the remedy."""

import asyncio
import subprocess
import sys

import pytest

from crdtmesh.sdk import InvalidRequest, sync
from tests.interop.released import PREVIOUS, has_release
from tests.interop.versions import Versions
from tests.sdks.programs import build_source
from tests.waits import HANG_S

pytestmark = pytest.mark.skipif(not has_release(), reason="needs the git history")

# Each program prints the errors of these requests, after a call with a node for an ordinary actor has succeeded.
REQUESTS = ("call", "message", "schedule", "effect", "broadcast", "per-node call", "per-node host", "timer")

IN_PYTHON = """
import asyncio, sys
from crdtmesh.sdk import Client, Host, System, action, timer

def declared(mark=action, **options):
    system = System("s")

    @system.actor("pump", **options)
    class Pump:
        @mark
        def open(self, ctx): pass
        @action
        def effect(self, ctx): ctx.effect("pump", "open", expires=60)
        @action
        def broadcast(self, ctx): ctx.broadcast("t", expires=60)

    return Host(system, sys.argv[1])

async def main():
    host = declared()
    serving = asyncio.create_task(host.run())
    await host.registered.wait()
    async with Client(sys.argv[1]) as client:
        await client.send("s", "pump", "open", node="a", delay=0)
        for request in (
            client.send("s", "pump", "open", expires=60),
            client.publish("s", "t", expires=60),
            client.schedule("s", "pump", "open", cron="@daily", expires=60),
            client.invoke("s", "pump", "effect"),
            client.invoke("s", "pump", "broadcast"),
            client.send("s", "gateway", "open", node="a", delay=0),
            declared(per_node=True).run(),
            declared(timer(cron="@daily", expires=60)).run(),
        ):
            print(*await asyncio.gather(request, return_exceptions=True))
    host.stop()
    await serving

asyncio.run(main())
"""

IN_GO = """package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"example.com/crdtmesh"
)

func main() {
	ctx := context.Background()
	mesh, _ := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	soon, here, pump := crdtmesh.Expires(time.Minute), crdtmesh.OnNode("a"), mesh.Actor("s", "pump")
	nothing := func(context.Context, *crdtmesh.None) error { return nil }
	hosted := crdtmesh.NewActor("pump", crdtmesh.Stateless)
	hosted.Handle("open", nothing)
	hosted.Handle("effect", func(ctx context.Context, _ *crdtmesh.None) error {
		crdtmesh.TurnOf(ctx).Effect(pump, "open", nil, soon)
		return nil
	})
	hosted.Handle("broadcast", func(ctx context.Context, _ *crdtmesh.None) error {
		crdtmesh.TurnOf(ctx).Broadcast("t", nil, crdtmesh.KeepFor(time.Minute))
		return nil
	})
	if _, err := mesh.Serve(ctx, "s", hosted); err != nil {
		panic(err)
	}
	if err := crdtmesh.Send(ctx, pump, "open", nil, here); err != nil {
		panic(err)
	}
	last := func(_ any, err error) { fmt.Println(err) }
	fmt.Println(crdtmesh.Send(ctx, pump, "open", nil, soon))
	fmt.Println(mesh.PublishExpiring(ctx, "s", "t", nil, time.Minute))
	last(crdtmesh.Schedule(ctx, pump, "open", nil, "@daily", "UTC", soon))
	last(crdtmesh.Call[any](ctx, pump, "effect", nil))
	last(crdtmesh.Call[any](ctx, pump, "broadcast", nil))
	fmt.Println(crdtmesh.Send(ctx, mesh.Actor("s", "gateway"), "open", nil, here, crdtmesh.After(time.Second)))
	gateway, timed := crdtmesh.NewActor("gateway", crdtmesh.Stateless), crdtmesh.NewActor("timed", crdtmesh.Stateless)
	gateway.Handle("open", nothing)
	timed.Handle("open", nothing)
	last(mesh.Serve(ctx, "s", gateway.PerNode()))
	last(mesh.Serve(ctx, "s", timed.CronExpiring("@daily", "UTC", "open", time.Minute)))
}
"""

IN_TYPESCRIPT = """
import { actor, connect, Stateless } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const expires = 60
await mesh.serve('s', actor('pump', Stateless, {
  open() {},
  effect: (_, __, turn) => turn.effect('pump', 'open', undefined, { expires }),
  broadcast: (_, __, turn) => turn.broadcast('t', undefined, { expires }),
}))
await mesh.send('s/pump', 'open', undefined, { node: 'a', keep: true })
for (const request of [
  () => mesh.send('s/pump', 'open', undefined, { expires }),
  () => mesh.publish('s/t', undefined, { expires }),
  () => mesh.schedule('s/pump', 'open', undefined, { cron: '@daily', expires }),
  () => mesh.actor('s/pump').effect(),
  () => mesh.actor('s/pump').broadcast(),
  () => mesh.send('s/gateway', 'open', undefined, { node: 'a', keep: true }),
  () => mesh.serve('s', actor('gateway', Stateless, { open() {} }, { perNode: true })),
  () => mesh.serve('s', actor('timed', Stateless, { open() {} }, { crons: { open: ['@daily', 'UTC', expires] } })),
]) console.log(await request().then(() => 'accepted', (error) => error.message))
process.exit(0)
"""


@pytest.fixture(params=["python", "go", "typescript"])
def command(request):
    if request.param == "python":
        return [sys.executable, "-c", IN_PYTHON]
    return build_source(request, "older", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_new_options_are_refused_at_a_node_of_the_previous_release(command, tmp_path, tmp_path_factory):
    mesh = Versions(tmp_path, tmp_path_factory.getbasetemp())
    try:
        await mesh.start("a", PREVIOUS)
        arguments = [*command, mesh.nodes["a"].grpc]
        ran = await asyncio.to_thread(subprocess.run, arguments, capture_output=True, text=True, timeout=HANG_S)
    finally:
        await mesh.kill()

    assert 0 == ran.returncode, ran.stderr
    errors = dict(zip(REQUESTS, ran.stdout.splitlines(), strict=True))
    assert {} == {request: error for request, error in errors.items() if "upgrade them" not in error}


async def test_blocking_client_refuses_an_expiry_on_its_own_sockets_too(tmp_path, tmp_path_factory):
    def publish(address):
        with sync.Client(address) as client:
            for _ in range(50):  # after a few calls, the client uses a socket in the calling thread
                client.publish("s", "t")
                with pytest.raises(InvalidRequest, match="upgrade them"):
                    client.publish("s", "t", expires=60)

    mesh = Versions(tmp_path, tmp_path_factory.getbasetemp())
    try:
        await mesh.start("a", PREVIOUS)
        await asyncio.to_thread(publish, mesh.nodes["a"].grpc)
    finally:
        await mesh.kill()
