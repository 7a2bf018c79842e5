"""Ordinary Go and TypeScript programs that meet the changes to values. They pass on the previous release too."""

import shutil

import pytest

from crdtmesh.sdk import CallError
from tests.e2e.conftest import nodes
from tests.programs.sdk_values_helpers import served
from tests.sdks.programs import TYPESCRIPT, make_go_module
from tests.sdks.toolchains import require, run

__all__ = ["nodes"]

# Go reads messages with its own decoder, and TestActor decodes the stored state.
IN_GO = """package main

import (
	"context"
	"fmt"
	"os"

	"example.com/crdtmesh"
	"google.golang.org/protobuf/types/known/apipb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

type Visit struct {
	Method *apipb.Method
	At     *timestamppb.Timestamp
	Cache  int `json:"-"`
}

func main() {
	ctx := context.Background()
	last := crdtmesh.NewActor("last", crdtmesh.Own[Visit])
	last.Handle("put", func(_ context.Context, s *crdtmesh.Opaque[Visit], visit Visit) (Visit, error) {
		s.Value = visit
		s.Value.Cache = 7
		return visit, nil
	})
	tested := crdtmesh.NewTestActor("shop", last)
	if _, err := tested.Call(ctx, "put", Visit{At: timestamppb.Now()}); err != nil || tested.State.Value.At == nil {
		panic(err)
	}
	desk := crdtmesh.NewActor("desk", crdtmesh.Stateless)
	desk.Handle("forward", func(ctx context.Context, _ *crdtmesh.None, _ Visit) error {
		turn := crdtmesh.TurnOf(ctx)
		turn.Forward(turn.Actor("last"), "put")
		return nil
	})
	desk.Handle("call", func(ctx context.Context, _ *crdtmesh.None, visit Visit) (reply Visit, err error) {
		turn := crdtmesh.TurnOf(ctx)
		err = turn.Call(ctx, turn.Actor("last"), "put", visit, &reply)
		return reply, err
	})
	mesh, _ := crdtmesh.Connect(ctx, crdtmesh.At(os.Args[1]))
	host, err := mesh.Serve(ctx, "shop", last, desk)
	if err != nil {
		panic(err)
	}
	fmt.Println("serving")
	host.Wait()
}
"""

# A register gives its handler a copy, which `set` stores.
IN_TYPESCRIPT = """
import { actor, connect, Float, LWWRegister, Stateless } from 'crdtmesh'
const last = actor('last', LWWRegister, {
  put(state, kilos) {
    if (!state.value) state.set({ total: 0, price: new Float(3) })
    state.value.total += kilos * state.value.price
    state.set(state.value)
    return [state.value, Number(state.value.price)]
  },
})
const desk = actor('desk', Stateless, {
  forward: (_, __, turn) => turn.forward('last', 'put'),
  call: (_, kilos, turn) => turn.call('last', 'put', kilos),
})
await connect({ addresses: process.argv[2] }).serve('shop', last, desk)
console.log('serving')
"""


async def directly_forwarded_and_as_job(client, argument):
    direct = await client.invoke("shop", "last", "put", argument)
    forwarded = await client.invoke("shop", "desk", "forward", argument)
    job = await client.submit("shop", "desk", "call", argument)
    return [direct, forwarded, await job.result()]


async def test_go_reads_and_writes_the_json_of_a_message_as_before(nodes, tmp_path):
    require("go")
    make_go_module(tmp_path)
    (tmp_path / "main.go").write_text(IN_GO)
    run("go", "build", "-ldflags=-s", "-o", "host", "main.go", folder=tmp_path)
    visit = {"method": {"NAME": "Pay", "request_type_url": "a", "syntax": 1, "options": None}, "at": {"seconds": 5}}
    written = {"Method": {"name": "Pay", "request_type_url": "a", "syntax": 1}, "At": {"seconds": 5}}

    async with served(nodes, tmp_path / "host") as client:
        assert [written] * 3 == await directly_forwarded_and_as_job(client, visit)
        assert written == await client.invoke("shop", "last", "put", visit | {"at": {"seconds": 5, "zone": "UTC"}})
        with pytest.raises(CallError, match="syntax"):
            await client.invoke("shop", "last", "put", {"method": {"syntax": "SYNTAX_LOST"}})
        assert written == (await client.state.get("shop", "last")).value


@pytest.mark.long
async def test_typescript_edits_a_register_in_place_and_then_sets_it(nodes, tmp_path):
    require("npm")
    package = shutil.copytree(TYPESCRIPT, tmp_path / "sdk", ignore=shutil.ignore_patterns("node_modules", "dist"))
    run("npm", "ci", "--prefer-offline", "--no-audit", "--no-fund", folder=package)
    run("npm", "run", "build", folder=package)
    (package / "host.js").write_text(IN_TYPESCRIPT)

    async with served(nodes, "node", package / "host.js") as client:
        expected = [[{"total": total, "price": 3}, 3] for total in (6, 12, 18)]
        assert expected == await directly_forwarded_and_as_job(client, 2)
        assert float is type((await client.state.get("shop", "last")).value["price"])
