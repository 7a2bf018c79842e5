"""State operations of Go and TypeScript share a stream, with the results and errors of separate calls."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
from pathlib import Path

import pytest

from crdtmesh.trial.local_node import LocalNode
from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source
from tests.sdks.relay import Relay

# Each program runs the step that a line of its input names, and prints the result as JSON.
IN_GO = """package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	. "example.com/crdtmesh"
)

func outcome(entry *Entry, err error) any {
	var known *Error
	if errors.As(err, &known) {
		return []string{known.Code, string(known.Outcome), known.Message}
	}
	return entry.Value
}

func main() {
	ctx := context.Background()
	mesh, _ := Connect(ctx, At(os.Args[1]))
	defer mesh.Close()
	add := func(ctx context.Context, key string, amount int, options ...StateOption) any {
		return outcome(mesh.State("s", key).Update(ctx, "PNCounter", []Operation{Op("increment", amount)}, options...))
	}
	steps := map[string]func() any{
		"errors": func() any {
			return []any{
				outcome(mesh.State("s", "e").Update(ctx, "Nothing", []Operation{Op("increment")})),
				outcome(mesh.State("s", "e").Update(ctx, "PNCounter", []Operation{Op("bake")})),
				add(ctx, strings.Repeat("k", 100_000), 1),
			}
		},
		"many": func() any {
			counts, workers := make([]any, 64), sync.WaitGroup{}
			for i := range counts {
				workers.Go(func() {
					for range 4 {
						counts[i] = add(ctx, fmt.Sprint("n", i), i)
					}
				})
			}
			workers.Wait()
			return counts
		},
		"options": func() any {
			session, seat := &Session{}, mesh.State("s", "seat")
			first, _ := seat.CompareAndSet(ctx, nil, "ann")
			second, _ := seat.CompareAndSet(ctx, nil, "bob")
			third, _ := seat.Swap(ctx, "eve")
			found := []any{first.Applied, second.Applied, third.Previous}
			found = append(found, add(ctx, "o", 1, Once("a")), add(ctx, "o", 1, Once("a")))
			found = append(found, add(ctx, "o", 1, AtMajority(), In(session), For(time.Hour)))
			found = append(found, outcome(mesh.State("s", "o").Get(ctx, "", In(session))))
			existed, _ := mesh.State("s", "o").Delete(ctx, "PNCounter")
			gone, _ := mesh.State("s", "o").Get(ctx, "PNCounter")
			return append(found, existed, gone == nil)
		},
		"large": func() any {
			var set any
			for _, letter := range []string{"a", "b", "c"} {
				element := Op("add", strings.Repeat(letter, 500_000))
				set = outcome(mesh.State("s", "large").Update(ctx, "ORSet", []Operation{element}))
			}
			return set
		},
		"impatient": func() any {
			timed, stop := context.WithTimeout(ctx, 300*time.Millisecond)
			defer stop()
			first := add(timed, "late", 1)
			cancelled, cancel := context.WithCancel(ctx)
			time.AfterFunc(300*time.Millisecond, cancel)
			return []any{first, add(cancelled, "late", 1), add(cancelled, "never", 1)}
		},
		"one": func() any { return add(ctx, "never", 1) },
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		_ = json.NewEncoder(os.Stdout).Encode(steps[lines.Text()]())
	}
}
"""

IN_TYPESCRIPT = """
import { createInterface } from 'node:readline'
import { connect, Session } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const outcome = (call) => call.catch((error) => [error.code, error.outcome, error.message])
const add = (key, n, options) => outcome(mesh.state(`s/${key}`).update('PNCounter', [['increment', n]], options))
const steps = {
  errors: async () => [
    await outcome(mesh.state('s/e').update('Nothing', [['increment']])),
    await outcome(mesh.state('s/e').update('PNCounter', [['bake']])),
    await add('k'.repeat(100_000), 1),
  ],
  many: () => Promise.all(Array.from({ length: 64 }, async (_, i) => {
    for (let round = 1; round < 4; round++) await add(`n${i}`, i)
    return add(`n${i}`, i)
  })),
  async options() {
    const [session, seat, counter] = [new Session(), mesh.state('s/seat'), mesh.state('s/o')]
    return [
      (await seat.compareAndSet(null, 'ann')).applied,
      (await seat.compareAndSet(null, 'bob')).applied,
      (await seat.swap('eve')).previous,
      await add('o', 1, { operationId: 'a' }),
      await add('o', 1, { operationId: 'a' }),
      await add('o', 1, { level: 'majority', session, ttl: 3600 }),
      await counter.get({ session }),
      await counter.delete({ type: 'PNCounter' }),
      (await counter.get({ type: 'PNCounter' })) === undefined,
    ]
  },
  async large() {
    let set
    for (const letter of 'abc') set = await mesh.state('s/large').update('ORSet', [['add', letter.repeat(500_000)]])
    return set
  },
  async impatient() {
    const first = await add('late', 1, { timeout: 0.3 })
    const signal = AbortSignal.timeout(300)
    return [first, await add('late', 1, { signal }), await add('never', 1, { signal })]
  },
  one: () => add('never', 1),
}
for await (const line of createInterface(process.stdin)) console.log(JSON.stringify(await steps[line]()))
mesh.close()
"""

WITHOUT_MULTIPLEX = """
from crdtmesh.wire.gen.crdtmesh.v1 import shortcuts_pb2_grpc
shortcuts_pb2_grpc.add_MultiplexServicer_to_server = lambda *_: None
"""

UPDATES = 64 * 4
# A separate call takes at least two HTTP/2 frames of 9 bytes, the gRPC prefix of 5 bytes, and a request of 38 bytes.
SEPARATE_CALL_BYTES = 61


@pytest.fixture(scope="module", params=["go", "typescript"])
def command(request):
    return build_source(request, "batching", go=IN_GO, typescript=IN_TYPESCRIPT)


@contextlib.asynccontextmanager
async def connected(command, node):
    """Yields a function that runs a step, and the relay between the program and the node."""
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(180):
        exits.push_async_callback(node.kill)
        await node.start()
        relay = Relay(node)
        server = await asyncio.start_server(relay.serve, "127.0.0.1")
        exits.callback(server.close)
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        pipe = asyncio.subprocess.PIPE
        program = await asyncio.create_subprocess_exec(*command, address, stdin=pipe, stdout=pipe, limit=1 << 22)
        exits.push_async_callback(program.wait)
        exits.callback(lambda: program.returncode is not None or program.kill())

        async def step(name):
            program.stdin.write(f"{name}\n".encode())
            return json.loads(await program.stdout.readline())

        yield step, relay
        program.stdin.close()
        assert 0 == await program.wait(), "a closed client lets its program end"


async def bytes_per_update(step, relay, *, round_number):
    before = relay.sent_bytes
    assert [4 * round_number * amount for amount in range(64)] == await step("many")
    return (relay.sent_bytes - before) / UPDATES


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_shortcut", [True, False], ids=["shortcut", "grpc"])
async def test_batched_operations_have_the_results_and_errors_of_separate_calls(command, has_shortcut, tmp_path):
    node = NurseryNode("a", tmp_path, cluster="c", arguments=("--discovery", "none", "--drain-timeout-s", "600"))
    async with connected(command, node) as (step, relay):
        if not has_shortcut:
            Path(f"{node.socket}.streams").unlink()
        separate_errors = await step("errors")
        assert ["not_applied"] * 3 == [outcome for _, outcome, _ in separate_errors]
        await bytes_per_update(step, relay, round_number=1)
        assert await bytes_per_update(step, relay, round_number=2) < SEPARATE_CALL_BYTES
        assert separate_errors == await step("errors")
        assert [True, False, "ann", 1, 1, 2, 2, True, True] == await step("options")
        assert [letter * 500_000 for letter in "abc"] == await step("large")

        node.signal(signal.SIGSTOP)
        outcomes = [error[:2] for error in await step("impatient")]
        assert [["timeout", "unknown"], ["cancelled", "unknown"], ["cancelled", "not_applied"]] == outcomes
        node.signal(signal.SIGCONT)
        assert 1 == await step("one"), "late responses are ignored, and the call that was never sent had no effect"

        node.signal(signal.SIGSTOP)
        in_flight = asyncio.create_task(step("one"))
        await asyncio.sleep(0.5)
        await node.kill()
        assert ["connection_lost", "unknown"] == (await in_flight)[:2]
        await node.start()
        await bytes_per_update(step, relay, round_number=3)
        assert await bytes_per_update(step, relay, round_number=4) < SEPARATE_CALL_BYTES
        assert 0 == await node.stop(), "an idle stream does not make the node wait for its drain timeout"


@pytest.mark.sampled(1)
async def test_operations_are_separate_calls_at_a_node_without_the_stream(command, tmp_path):
    (tmp_path / "sitecustomize.py").write_text(WITHOUT_MULTIPLEX)
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    node = LocalNode("a", tmp_path, cluster="c", arguments=("--discovery", "none"), environment=environment)
    async with connected(command, node) as (step, relay):
        assert await bytes_per_update(step, relay, round_number=1) >= SEPARATE_CALL_BYTES
