"""Builds the hosts of `sdks/conformance/shapes.toml`.

Each kind has the templates `own-KIND` and `map-KIND`. `write` stores a shape and shows it as the program has it, `bump`
changes the field beside it, and `show` shows what is stored. A host's arguments are its role and its node's address.
"""

import json
import sys
import tomllib
from pathlib import Path

from tests.sdks.programs import make_go_module
from tests.sdks.toolchains import SDKS, require, run

TABLE = tomllib.loads((SDKS / "conformance" / "shapes.toml").read_text())
KINDS, SHAPES = TABLE["kinds"], TABLE["shapes"]

IN_PYTHON = """
import asyncio, enum, sys
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from crdtmesh.sdk import LWWMap, System, action
from crdtmesh.sdk.host.host import Host

system = System("shapes")
Colour = enum.Enum("Colour", {"RED": "red"})

@dataclass
class Inner:
    a: int = 0

def declare(kind, of, empty, values):
    Box = make_dataclass("Box", [("v", of), ("n", int)])

    @system.actor(f"own-{kind}", unnamed=True, state=Box, initial=Box(empty, 0))
    class Own:
        @action
        def write(self, ctx, name: str):
            ctx.state = Box(values[name], 1)
            return ascii(values[name])
        @action
        def bump(self, ctx):
            ctx.state.n += 1
        @action
        def show(self, ctx):
            return [ascii(ctx.state.v), ctx.state.n]

    @system.actor(f"map-{kind}", unnamed=True, state=LWWMap[Box])
    class Map:
        @action
        def write(self, ctx, name: str):
            ctx.state["k"] = Box(values[name], 1)
            return ascii(values[name])
        @action
        def bump(self, ctx):
            box = ctx.state["k"]
            box.n += 1
            ctx.state["k"] = box
        @action
        def show(self, ctx):
            return [ascii(ctx.state["k"].v), ctx.state["k"].n]

async def main():
    host = Host(system, sys.argv[2])
    running = asyncio.create_task(host.run())
    while not (host.is_serving or running.done()):
        await asyncio.wait([running], timeout=0.02)
    print("serving", flush=True)
    await running

if sys.argv[1] == "writer":
    WRITER
else:
    READER
asyncio.run(main())
"""

IN_GO = """package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"example.com/crdtmesh"
)

type Inner struct {
	A int `json:"a"`
}

type Box[T any] struct {
	V T   `json:"v"`
	N int `json:"n"`
}

func shown(value any) string {
	if at, isTime := value.(time.Time); isTime {
		return at.Format(time.RFC3339Nano)
	}
	return fmt.Sprintf("%#v", value)
}

func declare[T any](kind string, values map[string]T) []crdtmesh.Hosted {
	type own = *crdtmesh.Opaque[Box[T]]
	type boxes = *crdtmesh.Map[Box[T]]
	return []crdtmesh.Hosted{
		crdtmesh.NewActor("own-"+kind, crdtmesh.Own[Box[T]]).Template().
			Handle("write", func(_ context.Context, s own, name string) (string, error) {
				s.Value = Box[T]{values[name], 1}
				return shown(values[name]), nil
			}).
			Handle("bump", func(_ context.Context, s own) error {
				s.Value.N++
				return nil
			}).
			Handle("show", func(_ context.Context, s own) ([]any, error) {
				return []any{shown(s.Value.V), s.Value.N}, nil
			}),
		crdtmesh.NewActor("map-"+kind, crdtmesh.LWWMap[Box[T]]).Template().
			Handle("write", func(_ context.Context, s boxes, name string) (string, error) {
				s.Put("k", Box[T]{values[name], 1})
				return shown(values[name]), nil
			}).
			Handle("bump", func(_ context.Context, s boxes) error {
				box, _ := s.Get("k")
				box.N++
				s.Put("k", box)
				return nil
			}).
			Handle("show", func(_ context.Context, s boxes) ([]any, error) {
				box, _ := s.Get("k")
				return []any{shown(box.V), box.N}, nil
			}),
	}
}

func main() {
	actors := slices.Concat(READER)
	if os.Args[1] == "writer" {
		actors = slices.Concat(WRITER)
	}
	mesh, _ := crdtmesh.Connect(context.Background(), crdtmesh.At(os.Args[2]))
	host, err := mesh.Serve(context.Background(), "shapes", actors...)
	if err != nil {
		panic(err)
	}
	fmt.Println("serving")
	host.Wait()
}
"""

IN_TYPESCRIPT = """
import { inspect } from 'node:util'
import { actor, connect, LWWMap, opaque } from 'crdtmesh'

const shown = (value) =>
  inspect(value instanceof Uint8Array ? Buffer.from(value) : value, { sorted: true, breakLength: Infinity })

const declare = (kind, values) => [
  actor(`own-${kind}`, opaque(() => ({ n: 0 })), {
    write(state, name) {
      state.value = { v: values[name], n: 1 }
      return shown(values[name])
    },
    bump(state) {
      state.value.n += 1
    },
    show: ({ value }) => [shown(value.v), value.n],
  }, { template: true }),
  actor(`map-${kind}`, LWWMap, {
    write(state, name) {
      state.put('k', { v: values[name], n: 1 })
      return shown(values[name])
    },
    bump(state) {
      const box = state.get('k')
      box.n += 1
      state.put('k', box)
    },
    show: (state) => [shown(state.get('k').v), state.get('k').n],
  }, { template: true }),
]

await connect({ addresses: process.argv[3] }).serve('shapes', ...[WRITER].flat())
console.log('serving')
"""


def build_hosts(folder: Path, npm_project: Path) -> dict[str, list[str]]:
    """Returns the command of each language's host."""
    require("go")
    python, go, typescript = folder / "shapes.py", folder / "shapes", npm_project / "shapes.js"
    python.write_text(_program(IN_PYTHON, "python", 'declare("{kind}", {python}, {initial}, {{{values}}})', "; "))
    typescript.write_text(_program(IN_TYPESCRIPT, "typescript", 'declare("{kind}", {{{values}}})', ", "))
    (folder / "main.go").write_text(_program(IN_GO, "go", 'declare("{kind}", map[string]{go}{{{values}}})', ", "))
    make_go_module(folder)
    run("go", "build", "-ldflags=-s", "-o", go.name, "main.go", folder=folder)
    return {"python": [sys.executable, str(python)], "go": [str(go)], "typescript": ["node", str(typescript)]}


def _program(source: str, language: str, declaration: str, separator: str) -> str:
    """Fills in the declarations of both roles. Only a writer has values."""
    writer, reader = [], []
    for kind, types in KINDS.items():
        shapes = {name: shape for name, shape in SHAPES.items() if shape["kind"] == kind and language in shape}
        values = ", ".join(f"{json.dumps(name)}: {shape[language]}" for name, shape in shapes.items())
        writer.append(declaration.format(kind=kind, values=values, **types))
        reader.append(declaration.format(kind=kind, values="", **types.get("reader", types)))
    return source.replace("WRITER", separator.join(writer)).replace("READER", separator.join(reader))
