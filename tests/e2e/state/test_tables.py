"""`crdtmesh table`, SQL and HTTP on a real node."""

from __future__ import annotations

import asyncio
import json
import shlex
import signal

from aiohttp import ClientSession

from crdtmesh.sdk import Client
from tests.e2e.cli import Ran, crdtmesh, eventually, start_python
from tests.e2e.conftest import Nodes


class Tables:
    """Runs the commands at one node."""

    def __init__(self, node, folder):
        self.endpoint, self.folder = node.grpc, folder

    async def run(self, *arguments) -> Ran:
        return await crdtmesh(*arguments, endpoint=self.endpoint)

    async def load(self, name, text, *flags, suffix="csv") -> Ran:
        (file := self.folder / f"rows.{suffix}").write_text(text)
        return await self.run("table", "import", f"farm/{name}", str(file), *flags)

    async def export(self, name) -> str:
        return (await self.run("table", "export", f"farm/{name}")).out

    async def rows(self, name):
        return [*map(json.loads, (await self.export(name)).splitlines())]


async def test_import_types_its_columns_and_keeps_their_types_in_a_later_file(nodes: Nodes, tmp_path) -> None:
    tables = Tables(await nodes.start("a"), tmp_path)
    refused = await tables.load("trees", "id,height\nt1,2\nt2,3O\nt3,30\nt4,5\n")
    assert 1 == refused.code
    assert "line 3: the column 'height'" in refused.err
    assert [] == await tables.rows("trees")

    await tables.load("trees", 'id,plot,height,name\n1,007,30,"=1,""x"""\n2,120,,\n')
    added = await tables.load("trees", "id,plot,height,name\n3,121,4,12\n", "--if-exists", "keep", "--format", "json")

    assert {"id": "int", "plot": "text", "height": "int", "name": "text"} == added.json()["types"]
    assert [
        {"id": 1, "plot": "007", "height": 30, "name": '=1,"x"'},
        {"id": 2, "plot": "120", "height": None, "name": ""},
        {"id": 3, "plot": "121", "height": 4, "name": "12"},
    ] == await tables.rows("trees")
    queried = await tables.run("sql", "farm/", "select * from trees where height > 5", "--format", "csv")
    assert ["height,id,name,plot", '30,1,"\'=1,""x""",007'] == queried.out.splitlines()


async def test_import_declares_formats_and_an_export_names_them(nodes: Nodes, tmp_path) -> None:
    tables = Tables(await nodes.start("a"), tmp_path)
    await tables.load("lines", "id,price,kg\na,9.50,\n", "--type", "price=decimal")
    mixed = await tables.load("lines", "id,price,kg,share\nb,120.00,2,9%\n", "--if-exists", "keep")
    assert "'9%' in line 2" in mixed.err
    assert [None, 2] == [row["kg"] for row in await tables.rows("lines")]

    exported = await tables.run("table", "export", "farm/lines")
    options = exported.err.removeprefix("import it with ").split()
    assert ["--type", "price=decimal", "--type", "share=decimal"] == options


async def test_query_says_where_a_table_with_a_reserved_name_is(nodes: Nodes, tmp_path) -> None:
    tables = Tables(await nodes.start("a"), tmp_path)
    await tables.load("calls", "id\nc1\n")

    assert "your table calls are in calls_" in (await tables.run("sql", "farm/", "select * from calls")).err
    assert ["id", "c1"] == (await tables.run("sql", "farm/", "select * from calls_")).out.split()


async def test_repeated_import_undoes_nothing_unasked(nodes: Nodes, tmp_path) -> None:
    tables, text = Tables(await nodes.start("a"), tmp_path), "id,note\nt1,\nt2,\n"
    await tables.load("trees", text)
    async with Client(tables.endpoint) as client:
        await client.table("farm", "trees").update("t1", note="canker")
        await client.table("farm", "trees").delete("t2")

    assert "--if-exists" in (await tables.load("trees", text)).err
    assert [{"id": "t1", "note": "canker"}] == await tables.rows("trees")
    await tables.load("trees", text, "--if-exists", "keep")
    assert ["canker", ""] == [row["note"] for row in await tables.rows("trees")]
    await tables.load("trees", text, "--if-exists", "overwrite")
    assert ["", ""] == [row["note"] for row in await tables.rows("trees")]


async def test_interrupted_import_prints_the_command_that_completes_it(nodes: Nodes, tmp_path) -> None:
    tables, count = Tables(await nodes.start("a"), tmp_path), 8_000
    (file := tmp_path / "my trees.csv").write_text("tag,plot\n" + "".join(f"{n},{n}\n" for n in range(count)))
    arguments = ("table", "import", "farm/trees", str(file), "--key", "tag", "--type", "plot=text")
    process = await start_python("-m", "crdtmesh", *arguments, endpoint=tables.endpoint)
    async with Client(tables.endpoint) as client:
        assert await eventually(lambda: client.table("farm", "trees").get("0"))
    process.send_signal(signal.SIGINT)
    _, errors = await asyncio.wait_for(process.communicate(), 60)

    assert 130 == process.returncode
    (line,) = [each for each in errors.decode().splitlines() if each.startswith("crdtmesh")]
    assert ["crdtmesh", *arguments, "--if-exists", "keep"] == shlex.split(line)
    assert 0 == (await tables.run(*shlex.split(line)[1:])).code
    assert count == len(await tables.rows("trees"))


async def test_http_updates_many_rows_with_a_result_for_each(nodes: Nodes, tmp_path) -> None:
    node = await nodes.start("a")
    updates = [
        {"key": key, "type": "Row", "operations": [{"name": name, "arguments": [{"id": key}]}]}
        for key, name in (("t1", "insert"), ("t2", "update"))
    ]
    async with ClientSession() as session:
        response = await session.post(f"http://{node.http}/mesh/v1/state/farm?parent=trees", json={"updates": updates})
        inserted, missing = (await response.json())["results"]

    assert {"is_changed": True} == inserted
    assert ("invalid_operation", "not_applied") == (missing["error"]["code"], missing["error"]["outcome"])
    assert [{"id": "t1"}] == await Tables(node, tmp_path).rows("trees")


async def test_export_names_an_absent_member_on_standard_error(nodes: Nodes, tmp_path) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", join=a)
    tables = Tables(a, tmp_path)
    await tables.load("trees", "id\nt1\n")
    await b.kill()

    async def named() -> Ran | None:
        exported = await tables.run("table", "export", "farm/trees")
        return exported if "absent: b" in exported.err else None

    assert '{"id": "t1"}\n' == (await eventually(named)).out


async def test_import_refuses_another_key_or_spelling_than_the_table_has(nodes: Nodes, tmp_path) -> None:
    tables, text = Tables(await nodes.start("a"), tmp_path), "id,code,height_cm\n1,t1,2\n"
    await tables.load("trees", text, "--key", "code")

    doubled = await tables.load("trees", text, "--if-exists", "keep")
    split = await tables.load("trees", "code,Height cm\nt1,3\n", "--key", "code", "--if-exists", "overwrite")
    await tables.load("trees", "code,age\nt1,9\n", "--key", "code", "--if-exists", "overwrite")

    assert "the key of the table's rows is 'code'" in doubled.err
    assert "line 2: the table has the field 'height_cm'" in split.err
    assert [{"id": 1, "code": "t1", "height_cm": 2, "age": 9}] == await tables.rows("trees")
