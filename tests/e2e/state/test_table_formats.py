"""`crdtmesh table formats` on a real node."""

import shlex
from decimal import Decimal
from pathlib import Path

import pytest

from crdtmesh.sdk import Client
from tests.e2e.cli import crdtmesh
from tests.e2e.conftest import Nodes


async def test_command_shows_and_corrects_the_formats_by_which_sql_compares(nodes: Nodes) -> None:
    node = await nodes.start("a")
    async with Client(node.grpc) as client:
        rows = [{"id": 1, "price": "2.10", "zip": "007"}, {"id": 2, "price": "119.00", "zip": "7"}]
        await client.table("inn", "lines", formats={"zip": "decimal"}).insert_many(rows)
    query = ("sql", "inn/", "select id from lines where price > 10 order by zip", "--format", "json")

    refused = await crdtmesh(*query, endpoint=node.grpc)
    misspelt = await crdtmesh("table", "formats", "inn/lines", "--set", "price=money", endpoint=node.grpc)
    corrections = ("--set", "price=decimal", "--set", "zip=text")
    shown = await crdtmesh("table", "formats", "inn/lines", *corrections, endpoint=node.grpc)

    assert "lines.price has text" in refused.err
    assert "expected decimal, time or text" in misspelt.err
    assert ["FIELD", "FORMAT", "DEFAULT", "price", "decimal", "zip", "text"] == shown.out.split()
    assert {"rows": [{"id": 2}]} == (await crdtmesh(*query, endpoint=node.grpc)).json()


@pytest.mark.long
async def test_export_and_import_keep_nested_formats(nodes: Nodes, tmp_path: Path) -> None:
    node, file = await nodes.start("a"), tmp_path / "tabs.jsonl"
    async with Client(node.grpc) as client:
        rows = [{"id": 1, "bill": {"tips": [Decimal("120.00")]}}, {"id": 2, "bill": {"tips": [Decimal("9.50")]}}]
        await client.table("inn", "tabs").insert_many(rows)
    exported = await crdtmesh("table", "export", "inn/tabs", endpoint=node.grpc)
    file.write_text(exported.out)
    options = shlex.split(exported.err.removeprefix("import it with"))

    misspelt = await crdtmesh("table", "import", "inn/copy", str(file), "--type=bill.tip=decimal", endpoint=node.grpc)
    await crdtmesh("table", "import", "inn/copy", str(file), *options, endpoint=node.grpc)
    query = ("sql", "inn/", "select id from copy order by bill ->> '$.tips[0]'", "--format", "json")

    assert "no row has that field" in misspelt.err
    assert {"rows": [{"id": 2}, {"id": 1}]} == (await crdtmesh(*query, endpoint=node.grpc)).json()
