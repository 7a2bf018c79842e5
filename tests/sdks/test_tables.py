"""Go and TypeScript share a table with Python's blocking client."""

from __future__ import annotations

import asyncio
import contextlib
import json

import pytest

from crdtmesh.sdk.sync import Client
from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source

IN_GO = """package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	. "example.com/crdtmesh"
)

type Tree struct {
	ID     string  `json:"id"`
	Meters float64 `json:"meters,omitempty"`
	Note   *string `json:"note,omitempty"`
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	mesh := must(Connect(ctx, At(os.Args[1])))
	defer mesh.Close()
	trees := TableOf[Tree](mesh, "farm", "trees", TableOptions{StoredAs: map[string]string{"meters": "height"}})
	rows := make([]Tree, 1001)
	for i := range rows {
		rows[i].ID = fmt.Sprint("n", i)
	}
	session := In(&Session{})
	inserted := must(trees.InsertMany(ctx, rows, session))
	_, exists := trees.Insert(ctx, Tree{ID: "t7"})
	kept := must(trees.IfExists(KeepExisting).Insert(ctx, Tree{ID: "t7"}))
	was := *must(trees.Get(ctx, "t7"))
	must(0, trees.Update(ctx, "t7", map[string]any{"note": "canker"}))
	changed := was
	changed.Meters = 0
	must(0, trees.Save(ctx, changed, was))
	must(0, trees.Update(ctx, "n1", map[string]any{"meters": 3}))
	var found []string
	for tree, err := range trees.Where(ctx, map[string]any{"meters": 3}, session) {
		found = append(found, must(tree, err).ID)
	}
	_, renamed := TableOf[Tree](mesh, "farm", "trees", TableOptions{}).Get(ctx, "t7")
	missing := trees.Update(ctx, "t8", map[string]any{"meters": 1})
	misspelt := trees.Update(ctx, "t7", map[string]any{"metres": 1})
	deleted := must(trees.Delete(ctx, "n2"))
	_, absent := trees.UpdateMany(ctx, []string{"n3", "t8"}, map[string]any{"meters": 9})
	_, unknown := trees.Select(ctx, Query{Order: []string{"-metres"}})
	query := Query{Where: []Condition{{"meters", ">", 2.5}}, Order: []string{"-meters"}, Limit: 2}
	results := []any{CodeOf(absent), CodeOf(unknown)}
	for rows, err := range trees.Follow(ctx, query, session) {
		results = append(results, must(rows, err)[0].ID)
		if len(rows) == 2 {
			break
		}
		results = append(results, must(trees.UpdateMany(ctx, []string{"n5", "n5"}, map[string]any{"meters": 7})))
	}
	results = append(results, len(must(trees.Select(ctx, query))))
	results = append(results, must(trees.DeleteMany(ctx, []string{"n5", "t8"})))
	where := []Condition{{"meters", "in", []int{0, 7}}, {"note", "=", nil}}
	results = append(results, must(trees.Count(ctx, where)))
	codes := []string{CodeOf(exists), CodeOf(renamed), CodeOf(missing), CodeOf(misspelt)}
	printed := []any{inserted, kept, found, deleted, must(trees.Get(ctx, "n2")), codes, results}
	_ = json.NewEncoder(os.Stdout).Encode(printed)
}
"""

IN_TYPESCRIPT = """
import { connect, Session } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const of = { id: '', meters: 0, note: undefined }
const trees = mesh.table('farm/trees', { of, storedAs: { meters: 'height' } })
const codeOf = (call) => call.then(() => '', (error) => error.code)
const rows = Array.from({ length: 1001 }, (_, i) => ({ id: `n${i}`, meters: 0 }))
const session = new Session()
const inserted = await trees.insertMany(rows, { session })
const exists = await codeOf(trees.insert({ id: 't7', meters: 0 }))
const kept = await trees.insert({ id: 't7', meters: 0 }, { ifExists: 'keep' })
const was = await trees.get('t7')
await trees.update('t7', { note: 'canker' })
await trees.save({ ...was, meters: 0 }, { was })
await trees.update('n1', { meters: 3 })
const found = []
for await (const tree of trees.where({ meters: 3 }, { session })) found.push(tree.id)
const renamed = await codeOf(mesh.table('farm/trees', { of }).get('t7'))
const missing = await codeOf(trees.update('t8', { meters: 1 }))
const misspelt = await codeOf(trees.update('t7', { metres: 1 }))
const deleted = await trees.delete('n2')
const absent = await codeOf(trees.updateMany(['n3', 't8'], { meters: 9 }))
const query = { where: [['meters', '>', 2.5]], order: '-meters', limit: 2 }
const results = [absent, await codeOf(trees.select({ order: '-metres' }))]
for await (const rows of trees.follow({ ...query, session })) {
  results.push(rows[0].id)
  if (rows.length === 2) break
  results.push(await trees.updateMany(['n5', 'n5'], { meters: 7 }))
}
results.push((await trees.select(query)).length, await trees.deleteMany(['n5', 't8']))
results.push(await trees.count({ where: [['meters', 'in', [0, 7]], ['note', '=', null]] }))
const codes = [exists, renamed, missing, misspelt]
console.log(JSON.stringify([inserted, kept, found, deleted, await trees.get('n2'), codes, results]))
mesh.close()
"""


@pytest.fixture(scope="module", params=["go", "typescript"])
def command(request):
    return build_source(request, "tables", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_each_sdk_inserts_edits_and_filters_rows_alike(command, tmp_path):
    node = NurseryNode("a", tmp_path, cluster="tables", arguments=("--discovery", "none"))
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(180):
        exits.push_async_callback(node.kill)
        await node.start()
        trees = exits.enter_context(Client(node.grpc, timeout=60)).table("farm", "trees")
        await asyncio.to_thread(trees.insert, {"id": "t7", "height": 2.5, "note": None})
        program = await asyncio.create_subprocess_exec(*command, node.grpc, stdout=asyncio.subprocess.PIPE)
        exits.callback(lambda: program.returncode is not None or program.kill())
        printed, _ = await program.communicate()
        rows = await asyncio.to_thread(lambda: {row["id"]: row for row in trees.where()})

    codes = ["invalid_operation", "unreadable_answer", "invalid_operation", "invalid_operation"]
    results = ["invalid_operation", "invalid_operation", "n1", 1, "n5", 2, 1, 998]
    assert [1001, False, ["n1"], True, None, codes, results] == json.loads(printed)
    assert 1000 == len(rows)
    assert {"id": "t7", "height": 0, "note": "canker"} == rows["t7"]
    assert {"id": "n0", "height": 0, "note": None} == rows["n0"]
