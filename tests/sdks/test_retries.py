"""Retry policies, attempt numbers and call ids in Python, Go and TypeScript, on a real node."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys

import pytest

from crdtmesh.sdk.client.client import Client
from tests.e2e.conftest import Nodes
from tests.sdks.programs import build_source

IN_PYTHON = """
import asyncio, json, sys
from crdtmesh.sdk import Client, Context, Refused, Retry, System, action, listens
from crdtmesh.sdk.host.host import main
system = System("s")

@system.actor("work")
class Work:
    @action(retry=Retry(attempts=3, backoff="10ms", on=(ConnectionError,)))
    @listens("orders")
    def flaky(self, ctx: Context, how: str) -> int:
        print(json.dumps([how, ctx.attempt]), flush=True)
        if how == "twice" and ctx.attempt == 3:
            return ctx.attempt
        raise {"excluded": KeyError(how), "refused": Refused("no")}.get(how, ConnectionError(how))

    @action
    def plan(self, ctx: Context, call_id: str) -> None:
        ctx.effect("work", "flaky", "never", delay=3600, call_id=call_id)

    @action
    def withdraw(self, ctx: Context, call_id: str) -> None:
        ctx.cancel_call(call_id)

    @action
    async def outside(self, ctx: Context) -> list[bool]:
        async with Client(sys.argv[1]) as client:
            await client.send("s", "work", "flaky", "never", delay=3600, call_id="outside")
            return [await client.cancel_call("s", "outside") for _ in range(2)]

sys.exit(main(["__main__:system", "--endpoint", sys.argv[1]]))
"""

IN_GO = """package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"example.com/crdtmesh"
)

func main() {
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	down, self := errors.New("down"), mesh.Actor("s", "work")
	work := crdtmesh.NewActor("work", crdtmesh.Stateless)
	work.Handle("flaky", func(ctx context.Context, _ *crdtmesh.None, how string) (int, error) {
		attempt := crdtmesh.TurnOf(ctx).Attempt()
		fmt.Printf("[%q, %d]\\n", how, attempt)
		switch {
		case how == "twice" && attempt == 3:
			return attempt, nil
		case how == "excluded":
			return 0, errors.New(how)
		case how == "refused":
			return 0, errors.Join(down, &crdtmesh.Error{Reason: "no"})
		}
		return 0, down
	})
	work.Listen("orders", "flaky")
	isDown := func(err error) bool { return errors.Is(err, down) }
	work.Retry("flaky", crdtmesh.Retry{Attempts: 3, Backoff: 10 * time.Millisecond, On: isDown})
	work.Handle("plan", func(ctx context.Context, _ *crdtmesh.None, id string) error {
		crdtmesh.TurnOf(ctx).Effect(self, "flaky", "never", crdtmesh.After(time.Hour), crdtmesh.WithCallID(id))
		return nil
	})
	work.Handle("withdraw", func(ctx context.Context, _ *crdtmesh.None, id string) error {
		crdtmesh.TurnOf(ctx).CancelCall(id)
		return nil
	})
	work.Handle("outside", func(ctx context.Context, _ *crdtmesh.None) ([]bool, error) {
		err := crdtmesh.Send(ctx, self, "flaky", "never", crdtmesh.WithCallID("outside"), crdtmesh.After(time.Hour))
		first, _ := mesh.CancelCall(ctx, "s", "outside")
		second, _ := mesh.CancelCall(ctx, "s", "outside")
		return []bool{first, second}, err
	})
	bad := crdtmesh.NewActor("bad", crdtmesh.Stateless).Retry("x", crdtmesh.Retry{})
	if _, err := mesh.Serve(context.Background(), "s", bad); err == nil {
		panic("a policy without attempts was accepted")
	}
	if _, err := mesh.Serve(context.Background(), "s", work); err != nil {
		panic(err)
	}
	select {}
}
"""

IN_TYPESCRIPT = """
import assert from 'node:assert'
import { actor, connect, Refused, Stateless } from 'crdtmesh'
assert.throws(() => actor('bad', Stateless, { x() {} }, { retries: { x: { attempts: 0 } } }), RangeError)
const mesh = connect({ addresses: process.argv[2] })
await mesh.serve('s', actor('work', Stateless, {
  flaky(_, how, turn) {
    console.log(JSON.stringify([how, turn.attempt]))
    if (how === 'twice' && turn.attempt === 3) return turn.attempt
    throw { excluded: new TypeError(how), refused: new Refused('no') }[how] ?? new Error(how)
  },
  plan: (_, callId, turn) => turn.effect('work', 'flaky', 'never', { delay: 3600, callId }),
  withdraw: (_, callId, turn) => turn.cancelCall(callId),
  async outside() {
    await mesh.send('s/work', 'flaky', 'never', { delay: 3600, callId: 'outside' })
    return [await mesh.cancelCall('s', 'outside'), await mesh.cancelCall('s', 'outside')]
  },
}, {
  listens: { orders: 'flaky' },
  retries: { flaky: { attempts: 3, backoff: 0.01, on: (error) => !(error instanceof TypeError) } },
}))
"""

ATTEMPTS = {"twice": 3, "always": 3, "excluded": 1, "refused": 1}


@pytest.fixture(params=["python", "go", "typescript"])
def command(request, tmp_path):
    if request.param == "python":
        (tmp_path / "retries.py").write_text(IN_PYTHON)
        return [sys.executable, str(tmp_path / "retries.py")]
    return build_source(request, "retries", go=IN_GO, typescript=IN_TYPESCRIPT)


async def listed(client, expected):
    """Waits until the list has these (kind, phase) rows, and returns it."""
    while expected != sorted((call.kind, call.phase) for call in await client.kept_calls()):  # noqa: ASYNC110
        await asyncio.sleep(0.05)
    return await client.kept_calls()


async def test_policy_retries_all_kinds_of_work_and_calls_are_cancelled_by_id(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("a")
        client = await exits.enter_async_context(Client(node.grpc))
        host = await asyncio.create_subprocess_exec(*command, node.grpc, stdout=asyncio.subprocess.PIPE)
        exits.push_async_callback(host.wait)
        exits.callback(host.kill)
        while not await client.actors():  # noqa: ASYNC110
            await asyncio.sleep(0.05)

        for kind, submit in {
            "call": lambda how: client.send("s", "work", "flaky", how, delay=0),
            "job": lambda how: client.submit("s", "work", "flaky", how),
            "message": lambda how: client.publish("s", "orders", how, keep=True),
        }.items():
            for how, attempts in ATTEMPTS.items():
                await submit(how)
                seen = [json.loads(await host.stdout.readline()) for _ in range(attempts)]
                assert [[how, attempt + 1] for attempt in range(attempts)] == seen, kind
            dead = await listed(client, [(kind, "given up")] * 3)
            assert all(call.reason.isprintable() for call in dead)
            assert [True] * 3 == await client.drop_calls(*(call.id for call in dead))

        assert [True, False] == await client.invoke("s", "work", "outside")
        for call_id in ("first", "first", "second"):
            await client.invoke("s", "work", "plan", call_id)
        assert {"first", "second"} == {call.id for call in await listed(client, [("call", "waiting")] * 2)}
        await client.invoke("s", "work", "withdraw", "first")
        assert ["second"] == [call.id for call in await listed(client, [("call", "waiting")])]
        assert [True] == await client.drop_calls("second")
