"""Queries and lists of tables and streams on a real node, over HTTP and by the commands."""

import asyncio
import json
import signal
import sys

import aiohttp
import pytest

from crdtmesh.sdk import Client, Record
from tests.e2e.cli import crdtmesh
from tests.e2e.conftest import Nodes
from tests.waits import HANG_S

LINES = [{"number": number, "price": number % 4, "serial": 2**63 - 1} for number in range(1, 13)]


@pytest.fixture(scope="module")
async def node(tmp_path_factory):
    nodes = Nodes(tmp_path_factory.mktemp("queries"))
    try:
        started = await nodes.start("a")
        async with Client(started.grpc, timeout=HANG_S) as client:
            lines = client.table("inn", "lines", key="number")
            await lines.insert_many([*LINES, {"number": 99}])
            await lines.delete(99)
            await client.stream("inn", "till").append_many([Record(1), Record(2)])
            await client.stream("inn", "emptied").append(1)
            await client.stream("inn", "emptied").trim(all=True)
        yield started
    finally:
        await nodes.kill()


@pytest.fixture
async def client(node):
    async with Client(node.grpc, timeout=HANG_S) as connected:
        yield connected


@pytest.fixture
async def http(node):
    async with aiohttp.ClientSession(f"http://{node.http}/mesh/v1/") as session:
        yield session


async def next_event(response):
    """Returns the id and the content of the next event that is not a heartbeat."""
    while b"data: " not in (text := await response.content.readuntil(b"\n\n")):
        pass
    fields = dict(line.split(": ", 1) for line in text.decode().strip().split("\n"))
    return fields["id"], json.loads(fields["data"])


@pytest.mark.parametrize(
    ("query", "numbers"),
    [
        ({"where": '[["price", ">", 2]]'}, [11, 3, 7]),
        ([("order", "-price"), ("order", "number"), ("limit", 4)], [3, 7, 11, 2]),
        ({"order": "number", "offset": 9, "limit": 2}, [10, 11]),
        ({"offset": 12}, []),
        ({"key": 7}, [7]),
    ],
)
async def test_http_selects_rows(http, query, numbers):
    async with http.get("tables/inn/lines", params=query) as response:
        assert {"rows": [LINES[number - 1] for number in numbers], "next_page_token": ""} == await response.json()


async def test_http_counts_rows(http):
    async with http.get("tables/inn/lines", params={"where": '[["price", "=", 0]]', "count": "true"}) as response:
        assert {"count": 3} == await response.json()


@pytest.mark.parametrize("path", ["", "/follow"])
@pytest.mark.parametrize("query", ["where=price", 'where=[["price","~",1]]', "offset=-1", "count=true&offset=1"])
async def test_http_refuses_a_malformed_query(http, path, query):
    async with http.get(f"tables/inn/lines{path}?{query}") as response:
        assert (400, "invalid_request") == (response.status, (await response.json())["error"]["code"])


async def test_event_source_of_a_table_skips_the_result_that_it_has(http, client):
    table = client.table("bar", "tabs")
    await table.insert({"id": 1})
    async with http.get("tables/bar/tabs/follow") as response:
        version, first = await next_event(response)
    async with http.get("tables/bar/tabs/follow", headers={"Last-Event-ID": version}) as response:
        await table.insert({"id": 2})
        _, second = await next_event(response)

    assert [{"rows": [{"id": 1}]}, {"rows": [{"id": 1}, {"id": 2}]}] == [first, second]


async def test_event_source_of_a_stream_resumes_by_its_id_and_not_by_its_url(http, client):
    async with http.get("streams/bar/taps/follow?cursor=now") as response:
        cursor, _ = await next_event(response)
    await client.stream("bar", "taps").append("missed")
    async with http.get("streams/bar/taps/follow?cursor=now", headers={"Last-Event-ID": cursor}) as response:
        _, batch = await next_event(response)

    assert ["missed"] == [record["value"] for record in batch["records"]]


async def test_commands_list_only_what_has_rows_or_records(node):
    tables = await crdtmesh("table", "list", "inn", "--format", "json", endpoint=node.grpc)
    streams = await crdtmesh("stream", "list", endpoint=node.grpc)

    assert {"tables": [{"system": "inn", "name": "lines", "rows": 12, "key_field": "number"}]} == tables.json()
    assert [["inn/till", "2"]] == [line.split()[:2] for line in streams.out.splitlines() if line.startswith("inn/")]


@pytest.mark.long
@pytest.mark.parametrize(("field", "number"), [("weight", 1), ("price", 2)])
async def test_number_with_many_digits_is_rounded_unless_its_field_is_a_decimal(node, http, client, field, number):
    digits = "0.10000000000000001"  # the float 0.1, as C prints it
    rows = [{"id": 1, "weight": 0.1, "price": "0.1"}, {"id": 2, "weight": 0.2, "price": digits}]
    await client.table("lab", "samples", formats={"price": "decimal"}).insert_many(rows)

    exported = await crdtmesh("table", "export", "lab/samples", "--where", field, "=", digits, endpoint=node.grpc)
    async with http.get("tables/lab/samples", params={"where": f'[["{field}", "=", {digits}]]'}) as response:
        selected = (await response.json())["rows"]

    assert [rows[number - 1]] == selected == [*map(json.loads, exported.out.splitlines())]


async def test_export_filters_orders_and_limits(node):
    options = ("--where", "price", ">", "1", "--order", "-number", "--limit", "2")
    exported = await crdtmesh("table", "export", "inn/lines", *options, endpoint=node.grpc)

    assert [LINES[10], LINES[9]] == [*map(json.loads, exported.out.splitlines())]


async def test_export_follows_until_it_is_interrupted(node, client):
    command = ("-m", "crdtmesh", "table", "export", "bar/seats", "--where", "by", "=", "ann", "--follow")
    pipe = asyncio.subprocess.PIPE
    program = await asyncio.create_subprocess_exec(
        sys.executable, *command, "--endpoint", node.grpc, stdout=pipe, stderr=pipe
    )
    try:
        assert [] == json.loads(await program.stdout.readline())
        await client.table("bar", "seats").insert_many([{"id": 1, "by": "bob"}, {"id": 2, "by": "ann"}])
        assert [{"id": 2, "by": "ann"}] == json.loads(await program.stdout.readline())
    finally:
        program.send_signal(signal.SIGINT)
        _, errors = await program.communicate()
    assert b"Traceback" not in errors
