"""Go and TypeScript append to, read, trim and follow a stream."""

import asyncio
import contextlib
import json

import pytest

from crdtmesh.sdk import Client
from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source

IN_GO = """package main

import (
	"context"
	"encoding/json"
	"os"
	"time"

	. "example.com/crdtmesh"
)

type Reading struct {
	Number int `json:"number"`
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx, out := context.Background(), json.NewEncoder(os.Stdout)
	mesh := must(Connect(ctx, At(os.Args[1])))
	defer mesh.Close()
	soil := StreamOf[Reading](mesh, "farm", "soil").WithRetention(time.Hour)
	records := []Record[Reading]{}
	for number := range 3 {
		at := time.UnixMilli(int64(number))
		records = append(records, Record[Reading]{Value: Reading{number}, Key: "north", At: at})
	}
	for range 2 {
		_ = out.Encode(must(soil.AppendMany(ctx, records, Once("poll-1"), AtMajority())))
	}
	for record, err := range soil.Read(ctx, RecordRange{Key: "north", Until: time.UnixMilli(2), Last: 1}) {
		_ = out.Encode([]any{must(record, err).Value, record.At.UnixMilli(), record.Node})
	}
	_ = out.Encode(must(soil.Trim(ctx, time.UnixMilli(2))))
	air := StreamOf[float64](mesh, "farm", "air")
	must(air.AppendMany(ctx, []Record[float64]{{Value: 0, At: time.UnixMilli(1)}, {Value: 1.5, At: time.UnixMilli(9)}}))
	_, refusal := air.Trim(ctx, time.Time{})
	_ = out.Encode([]any{refusal != nil, must(air.TrimAfter(ctx, time.UnixMilli(1)))})
	for record, err := range air.Read(ctx, RecordRange{}) {
		_ = out.Encode(must(record, err).Value == 0)
	}
	_ = out.Encode(must(air.TrimAll(ctx)))
	for batch, err := range soil.Follow(ctx, "") {
		for _, record := range must(batch, err).Records {
			if _ = out.Encode(record.Value); record.Value.Number == 3 {
				return
			}
		}
	}
}
"""

IN_TYPESCRIPT = """
import { connect, Float } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const print = (value) => console.log(JSON.stringify(value))
const soil = mesh.stream('farm/soil', { retention: 3600, level: 'majority' })
const records = [0, 1, 2].map((number) => ({ value: { number }, key: 'north', at: new Date(number) }))
for (const _ of [1, 2]) print(await soil.appendMany(records, { operationId: 'poll-1' }))
for await (const { value, at, node } of soil.read({ key: 'north', until: new Date(2), last: 1 })) {
  print([value, at.getTime(), node])
}
print(await soil.trim({ before: new Date(2) }))
const air = mesh.stream('farm/air')
await air.appendMany([{ value: new Float(0), at: new Date(1) }, { value: 1.5, at: new Date(9) }])
const unclear = [undefined, { until: new Date() }, { before: undefined }, new Date(), { all: 'no' }]
const refusals = await Promise.allSettled(unclear.map((options) => air.trim(options)))
print([refusals.every(({ reason }) => reason?.code === 'invalid_request'), await air.trim({ after: new Date(1) })])
for await (const { value } of air.read()) print(value === 0)
print(await air.trim({ all: true }))
for await (const batch of soil.follow()) {
  for (const { value } of batch.records) print(value)
  if (batch.records.at(-1)?.value.number === 3) break
}
mesh.close()
"""


@pytest.fixture(scope="module", params=["go", "typescript"])
def command(request):
    return build_source(request, "streams", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_stream_is_written_read_and_followed_across_a_restart(command, tmp_path):
    node = NurseryNode("a", tmp_path, cluster="streams", arguments=("--discovery", "none"))
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(180):
        exits.push_async_callback(node.kill)
        await node.start()
        program = await asyncio.create_subprocess_exec(*command, node.grpc, stdout=asyncio.subprocess.PIPE)
        exits.push_async_callback(program.wait)
        exits.callback(lambda: program.returncode is not None or program.kill())
        for line in (True, False, [{"number": 1}, 1, "a"], 2, [True, 1], True, 1, {"number": 2}):
            assert line == json.loads(await program.stdout.readline())
        await node.kill()
        await node.start()
        async with Client(node.grpc, timeout=60) as client:
            await client.stream("farm", "soil").append({"number": 3})

        assert {"number": 3} == json.loads(await program.stdout.read())
        assert 0 == await program.wait()
