"""What a retry and an invalid argument get from actors in Python, Go and TypeScript, through another node."""

from __future__ import annotations

import asyncio
import contextlib
import sys

import pytest
from aiohttp import ClientSession

from crdtmesh.sdk import Client, HandlerError
from tests.e2e.conftest import Nodes
from tests.sdks.programs import build_source

IN_PYTHON = """
import sys
from dataclasses import dataclass
from crdtmesh.sdk import Client, Context, Retry, System, action
from crdtmesh.sdk.host.host import main
from crdtmesh.wire.payloads import UnreadableAnswer
system = System("s")

@dataclass
class Size:
    value: int
    def __post_init__(self):
        if self.value < 0:
            raise ValueError("negative")

@system.actor("till", state=dict)
class Till:
    @action
    def long(self, ctx: Context, size: int) -> str:
        return "x" * size

@system.actor("desk")
class Desk:
    @action(retry=Retry(attempts=2))
    def checked(self, ctx: Context, size: Size) -> None: ...

    @action
    def forward(self, ctx: Context, size: str):
        return ctx.forward("till", "long")

    @action
    async def nest(self, ctx: Context, size: str):
        return await ctx.actor("till").long(size)

    @action
    async def twice(self, ctx: Context, size: int) -> bool:
        async with Client(sys.argv[1]) as client:
            first = await client.invoke("s", "till", "long", size, operation_id=str(size))
            await client.invoke("s", "till", "long", size, operation_id=str(size), returns=None)
            try:
                assert first == await client.invoke("s", "till", "long", size, operation_id=str(size))
            except UnreadableAnswer:
                return False
        return True

sys.exit(main(["__main__:system", "--endpoint", sys.argv[1]]))
"""

IN_GO = """package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"example.com/crdtmesh"
)

func main() {
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[1]))
	target := mesh.Actor("s", "till")
	till := crdtmesh.NewActor("till", crdtmesh.PNCounter)
	till.Handle("long", func(_ context.Context, _ *crdtmesh.Counter, size int) (string, error) {
		return strings.Repeat("x", size), nil
	})
	desk := crdtmesh.NewActor("desk", crdtmesh.Stateless)
	desk.Handle("checked", func(context.Context, *crdtmesh.None, struct{ Value uint }) error { return nil })
	desk.Handle("forward", func(ctx context.Context, _ *crdtmesh.None, _ string) error {
		crdtmesh.TurnOf(ctx).Forward(target, "long")
		return nil
	})
	desk.Handle("nest", func(ctx context.Context, _ *crdtmesh.None, size string) error {
		return crdtmesh.TurnOf(ctx).Call(ctx, target, "long", size, nil)
	})
	desk.Handle("twice", func(ctx context.Context, _ *crdtmesh.None, size int) (bool, error) {
		id := crdtmesh.WithOperationID(fmt.Sprint(size))
		first, _ := crdtmesh.Call[string](ctx, target, "long", size, id)
		if _, err := crdtmesh.Call[struct{}](ctx, target, "long", size, id); err != nil {
			return false, err
		}
		second, err := crdtmesh.Call[any](ctx, target, "long", size, id)
		if errors.Is(err, crdtmesh.ErrResultMissing) && !crdtmesh.MayHaveHappened(err) {
			return false, nil
		}
		if err == nil && first != second {
			panic("a retry returned another result without an error")
		}
		return true, err
	})
	if _, err := mesh.Serve(context.Background(), "s", till, desk); err != nil {
		panic(err)
	}
	select {}
}
"""

IN_TYPESCRIPT = """
import { actor, connect, mayHaveHappened, PNCounter, ResultMissing, Stateless, validated } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const where = (fits) => ({ '~standard': { validate: (value) => (fits(value) ? { value } : { issues: [{}] }) } })
await mesh.serve('s', actor('till', PNCounter, {
  long: validated(where(Number.isInteger), (_, size) => 'x'.repeat(size)),
}), actor('desk', Stateless, {
  checked: validated(where((size) => size.value >= 0), () => {}),
  async twice(_, size) {
    const call = () => mesh.actor('s/till', { operationId: String(size) }).long(size)
    const first = await call()
    try {
      if (first !== (await call())) throw new Error('a retry returned another result without an error')
    } catch (error) {
      if (error instanceof ResultMissing && !mayHaveHappened(error)) return false
      throw error
    }
    return true
  },
}))
"""

LIMIT = 8 * 1024


@pytest.fixture(params=["python", "go", "typescript"])
def command(request, tmp_path):
    if request.param == "python":
        (tmp_path / "replies.py").write_text(IN_PYTHON)
        return [sys.executable, str(tmp_path / "replies.py")]
    return build_source(request, "replies", go=IN_GO, typescript=IN_TYPESCRIPT)


async def check_retries(post):
    first, retry = [await post("till/long", 8_000, key="stored") for _ in range(2)]
    assert (200, None, {"answer": "x" * 8_000}) == first
    assert (200, "result-stored", {"answer": "x" * 8_000}) == retry

    await post("till/long", LIMIT, key="missing")
    assert (200, "result-missing", {"answer": None}) == await post("till/long", LIMIT, key="missing")


async def check_arguments(post, client, *, is_typescript):
    for path, argument in (("till/long", "three"), ("desk/checked", {"value": -1})):
        status, _, body = await post(path, argument)
        assert 409 == status
        assert "handler_error" == body["error"]["code"]
        assert "invalid_argument" == body["error"]["reason"]
        assert "not_applied" == body["error"]["outcome"]
        assert body["error"]["message"].isprintable()
    if is_typescript:  # a validator's error is an ordinary refusal, which handlers pass on
        return
    for path in ("desk/forward", "desk/nest"):
        status, _, body = await post(path, "three")
        assert 500 == status
        assert "reason" not in body["error"]
    with pytest.raises(HandlerError) as raised:
        await client.invoke("s", "till", "long", "three")
    assert HandlerError is raised.type
    assert str(raised.value).isprintable()


@pytest.mark.sampled(1)
async def test_replies_tell_repeats_missing_results_and_invalid_arguments(command, tmp_path):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(120):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        hosting = await nodes.start("a")
        other = await nodes.start("b", join=hosting)
        client = await exits.enter_async_context(Client(other.grpc))
        session = await exits.enter_async_context(ClientSession(f"http://{other.http}"))
        host = await asyncio.create_subprocess_exec(*command, hosting.grpc)
        exits.push_async_callback(host.wait)
        exits.callback(host.kill)
        while len(await client.actors()) < 2:  # noqa: ASYNC110
            await asyncio.sleep(0.05)

        async def post(path, argument, key=""):
            headers = {"Idempotency-Key": key} if key else {}
            async with session.post(f"/mesh/v1/actors/s/{path}", json=argument, headers=headers) as response:
                return response.status, response.headers.get("Crdtmesh-Repeat"), await response.json()

        await check_retries(post)
        assert await client.invoke("s", "desk", "twice", 8_000)
        assert not await client.invoke("s", "desk", "twice", LIMIT)
        await check_arguments(post, client, is_typescript=command[0] == "node")
