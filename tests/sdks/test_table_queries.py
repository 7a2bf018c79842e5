"""Each SDK and the HTTP API answer the queries of `sdks/conformance/queries.json`, and drawn ones, alike."""

import asyncio
import contextlib
import json
import operator
import random
from datetime import datetime
from decimal import Decimal

import pytest
from aiohttp import ClientSession

from crdtmesh.sdk import CallError, Client
from tests.nursery.node import NurseryNode
from tests.sdks.programs import build_source
from tests.sdks.toolchains import SDKS

CASES = json.loads((SDKS / "conformance" / "queries.json").read_text())
OPERATORS = {"=": operator.eq, "!=": operator.ne, "<": operator.lt, ">=": operator.ge}

# Both programs read queries from their input. For each they print the keys of `select`, the count, and the keys of the
# first result of `follow`; or else the message of the refusal.
IN_GO = """package main

import (
	"context"
	"encoding/json"
	"os"

	. "example.com/crdtmesh"
)

type row struct {
	ID    string `json:"id"`
	Seat  any    `json:"seat"`
	Price any    `json:"price"`
	At    any    `json:"at"`
	Tip   any    `json:"tip"`
	Tags  any    `json:"tags"`
	Odd   any    `json:"c0) OR 1; --"`
}

func keys(rows []row) []any {
	found := []any{}
	for _, each := range rows {
		found = append(found, each.ID)
	}
	return found
}

func answer(ctx context.Context, table Table[row], query Query) any {
	rows, err := table.Select(ctx, query)
	if err != nil {
		return err.Error()
	}
	count, _ := table.Count(ctx, query.Where)
	for followed := range table.Follow(ctx, query) {
		return []any{keys(rows), count, keys(followed)}
	}
	return nil
}

func main() {
	ctx := context.Background()
	mesh, _ := Connect(ctx, At(os.Args[1]))
	var cases []struct {
		Table string
		Where [][3]any
		Order []string
		Limit int
	}
	_ = json.NewDecoder(os.Stdin).Decode(&cases)
	answers := []any{}
	for _, each := range cases {
		query := Query{Order: each.Order, Limit: each.Limit}
		for _, term := range each.Where {
			query.Where = append(query.Where, Condition{term[0].(string), term[1].(string), term[2]})
		}
		answers = append(answers, answer(ctx, TableOf[row](mesh, "inn", each.Table, TableOptions{}), query))
	}
	_ = json.NewEncoder(os.Stdout).Encode(answers)
}
"""

IN_TYPESCRIPT = """
import { json } from 'node:stream/consumers'
import { connect } from 'crdtmesh'
const mesh = connect({ addresses: process.argv[2] })
const fields = ['seat', 'price', 'at', 'tip', 'tags', 'c0) OR 1; --']
const of = { id: '', ...Object.fromEntries(fields.map((field) => [field, undefined])) }
const keys = (rows) => rows.map((row) => row.id)
async function answer({ table: name, where, order, limit }) {
  const table = mesh.table(`inn/${name}`, { of })
  const rows = await table.select({ where, order, limit })
  const count = await table.count({ where })
  for await (const followed of table.follow({ where, order, limit })) return [keys(rows), count, keys(followed)]
}
const answers = []
for (const each of await json(process.stdin)) answers.push(await answer(each).catch((error) => error.message))
console.log(JSON.stringify(answers))
mesh.close()
"""


def keys(rows):
    return [row["id"] for row in rows]


def declared(row, table):
    """Returns a row with the Python values that declare its table's formats. Text that does not fit stays text."""
    converted = dict(row)
    for field, kind in table.get("formats", {}).items():
        with contextlib.suppress(ArithmeticError):
            converted[field] = (Decimal if kind == "decimal" else datetime.fromisoformat)(row[field])
    return converted


async def in_python(client, case):
    table, where = client.table("inn", case["table"]), [tuple(term) for term in case.get("where", ())]
    options = {"order": case.get("order", ()), "limit": case.get("limit")}
    try:
        rows = await table.select(*where, **options)
    except (CallError, ValueError) as error:
        return str(error)
    async with contextlib.aclosing(table.follow(*where, **options)) as results:
        return [keys(rows), await table.count(*where), keys(await anext(results))]


async def over_http(session, case):
    path, where = f"/mesh/v1/tables/inn/{case['table']}", [("where", json.dumps(case.get("where", [])))]
    query = [*where, *(("order", each) for each in case.get("order", ()))]
    query += [("limit", case["limit"])] if "limit" in case else []
    async with session.get(path, params=query) as response:
        page = await response.json()
    if "error" in page:
        return page["error"]["message"]
    async with session.get(path, params=[*where, ("count", "true")]) as response:
        count = (await response.json())["count"]
    async with session.get(f"{path}/follow", params=query) as response:
        data = await anext(line async for line in response.content if line.startswith(b"data:"))
    return [keys(page["rows"]), count, keys(json.loads(data.removeprefix(b"data:"))["rows"])]


def drawn(seed):
    """Returns a table, and queries whose results a filter in Python has computed."""
    draw = random.Random(seed)
    choices = {
        "seat": ["a", "B", "ä", "007"],
        "price": ["0", "-0.00", "-3.25", "9.5", "9.50", "1E+2"],
        "tip": [0, 2.5, 9],
    }
    rows = [{"id": f"{key:02}"} | {name: draw.choice(each) for name, each in choices.items()} for key in range(40)]

    def read(name, value):
        return Decimal(value) if name == "price" else value

    queries = []
    for number in range(20):
        names, order = draw.sample([*choices], draw.randint(0, 2)), draw.choice([*choices])
        where = [[name, draw.choice([*OPERATORS]), draw.choice(choices[name])] for name in names]
        found = [row for row in rows if all(OPERATORS[how](read(f, row[f]), read(f, value)) for f, how, value in where)]
        found.sort(key=lambda row, order=order: read(order, row[order]), reverse=number % 2 == 1)
        query = {"name": f"drawn {number}", "table": "drawn", "where": where, "order": ["-" * (number % 2) + order]}
        queries.append(query | {"limit": 7, "keys": keys(found)[:7], "count": len(found)})
    return {"formats": {"price": "decimal"}, "rows": rows}, queries


@pytest.fixture(scope="module", params=["go", "typescript"])
def command(request):
    return build_source(request, "queries", go=IN_GO, typescript=IN_TYPESCRIPT)


async def test_each_interface_selects_counts_follows_and_refuses_alike(command, tmp_path):
    table, queries = drawn(1)
    cases = CASES["queries"] + queries
    node = NurseryNode("a", tmp_path, cluster="queries", arguments=("--discovery", "none"))
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(180):
        exits.push_async_callback(node.kill)
        await node.start()
        client = await exits.enter_async_context(Client(node.grpc, timeout=60))
        session = await exits.enter_async_context(ClientSession(f"http://{node.http}"))
        for name, each in (CASES["tables"] | {"drawn": table}).items():
            await client.table("inn", name).insert_many([declared(row, each) for row in each["rows"]])
        pipe = asyncio.subprocess.PIPE
        program = await asyncio.create_subprocess_exec(*command, node.grpc, stdin=pipe, stdout=pipe)
        exits.callback(lambda: program.returncode is not None or program.kill())
        printed, _ = await program.communicate(json.dumps(cases).encode())
        for case, answer in zip(cases, json.loads(printed), strict=True):
            for found in (answer, await in_python(client, case), await over_http(session, case)):
                if "refused" in case:
                    assert case["refused"] in found, case["name"]
                else:
                    assert [case["keys"], case.get("count", len(case["keys"])), case["keys"]] == found, case["name"]
