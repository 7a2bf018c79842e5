"""`crdtmesh import spawn` reads real databases and writes to a real node."""

import asyncio
import json

import pytest
from google.protobuf.wrappers_pb2 import Int64Value

from crdtmesh.persistence.sql.spawn_table import PAGE_ROWS
from crdtmesh.sdk import Client, Host, NoHost, Operation, System, action
from tests.e2e.cli import crdtmesh, eventually
from tests.stores.nodes import store_flags
from tests.stores.spawn_rows import INT64, KEY_TEXT, Row, create_snapshots, encrypted

system = System("shop")


@system.actor("account", unnamed=True, state=Int64Value)
class Account:
    @action
    def add(self, ctx, cents: int) -> int:
        ctx.state.value += cents
        return ctx.state.value

    @action
    def tier(self, ctx) -> str:
        return ctx.tags["tier"]


@system.actor("bank", state=Int64Value)
class Bank(Account):
    pass


def cents(value, **options):
    return encrypted(Int64Value(value=value).SerializeToString(), **options)


async def run_import(stand, node, *arguments):
    return await crdtmesh("import", "spawn", stand.url.text(with_password=True), *arguments, endpoint=node.grpc)


def warned(report):
    return {warning["kind"]: sorted(warning["examples"]) for warning in report["warnings"]}


async def names_the_command(client):
    return any("crdtmesh import spawn" in warning for warning in (await client.status()).warnings)


@pytest.fixture(autouse=True)
def key(monkeypatch):
    monkeypatch.setenv("SPAWN_STATESTORE_KEY", f"{KEY_TEXT}\n")


@pytest.fixture
async def start_host():
    tasks = []

    async def start(node, client):
        tasks.append(asyncio.create_task(Host(system, node.grpc).run()))
        assert await eventually(client.actors)

    yield start
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def test_actors_continue_from_their_states_and_a_repeat_only_spawns(database, nodes, start_host):
    rows = [
        Row("bank", cents(950)),
        *(Row(f"other-{number}", None, system="office") for number in range(PAGE_ROWS)),
        Row("zoë", cents(1), tags='{"tier": "gold ✓"}'),
        Row("Zoe", cents(2)),  # equal to the previous name in MariaDB's collation
        Row("new", None, tags=None),
    ]
    create_snapshots(database.url, rows)
    database.sql("UPDATE snapshots SET status = 'ACTIVATED' WHERE id = 0")  # MariaDB keeps the earlier version
    table = database.sql("SELECT * FROM snapshots ORDER BY id")
    node = await nodes.start("a", *store_flags(database.url))
    flags = ("--parent=google.protobuf.Int64Value=account", "--parent=bank=", "--skip=office/*", "--format=json")

    async with Client(node.grpc) as client:
        planned = (await run_import(database, node, *flags, "--dry-run")).json()
        assert {"system": "shop", "data_type": INT64, "parent": "account", "rows": 3} in planned["groups"]
        assert await names_the_command(client)

        first = (await run_import(database, node, *flags)).json()
        assert {"imported": 4, "existing": 0, "skipped": PAGE_ROWS, "failed": 0} == first["rows"]
        assert planned == {**first, "dry_run": True}
        assert {"active": ["shop/bank"], "unspawned": ["shop/Zoe", "shop/new", "shop/zoë"]} == warned(first)
        assert not await names_the_command(client)

        await start_host(node, client)
        assert 1_000 == await client.invoke("shop", "bank", "add", 50)
        second = (await run_import(database, node, *flags)).json()
        assert 4 == second["rows"]["existing"]
        assert {"active": ["shop/bank"], "different": ["shop/bank"]} == warned(second)

        for name, expected in {"bank": 1_000, "zoë": 1, "Zoe": 2, "new": 0}.items():
            assert expected == await client.invoke("shop", name, "add", 0)
        assert "gold ✓" == await client.invoke("shop", "zoë", "tier")
    assert table == database.sql("SELECT * FROM snapshots ORDER BY id")


@pytest.mark.parametrize(("remedy", "expected"), [("import", 1_000), ("flag", 50)])
async def test_actors_do_not_begin_empty_before_the_import(database, nodes, start_host, remedy, expected):
    create_snapshots(database.url, [Row("bank", cents(950))])
    node = await nodes.start("a", *store_flags(database.url))
    async with Client(node.grpc) as client:
        await start_host(node, client)
        with pytest.raises(NoHost, match="crdtmesh import spawn"):
            await client.invoke("shop", "bank", "add", 50)

        if remedy == "import":  # the host is still connected
            ran = await run_import(database, node)
            assert 0 == ran.code, ran
        else:
            await client.state.update("spawn-import", "done", "EWFlag", Operation("enable", ()))
        assert expected == await client.invoke("shop", "bank", "add", 50)


async def test_each_bad_row_is_named_and_the_other_rows_are_imported(database, nodes, start_host):
    bad = {
        Row("twin", cents(1)): "--skip id:0",
        Row("twin", cents(2)): "--skip id:1",
        Row("a-b", cents(1)): "both 'account' and 'basket'",
        Row("locked", cents(1, key=bytes(32))): "the key is wrong",
        Row("counter-mode", cents(1).replace(b"GCM", b"CTR")): "AES.CTR.V1",
        Row("cut", cents(1)[:20]): "truncated",
        Row("huge", encrypted(bytes((3 << 20) + 1))): "3 MiB",
        Row("full", encrypted(bytes(3 << 20))): "3 MiB",
        Row("tagged", cents(1), tags="[1]"): "expected tags",
        Row("line\nbreak", cents(1)): "printable",
    }
    large = Row("large", encrypted(bytes((3 << 20) - 1_024)), "type.googleapis.com/shop.Photo")
    create_snapshots(database.url, [*bad, large, Row("a-1", cents(7)), Row("bank", cents(8))], rows_per_insert=1)
    node = await nodes.start("a")

    async with Client(node.grpc) as client:
        await start_host(node, client)
        assert 0 == await client.invoke("shop", "a-1", "add", 0, parent="account")  # active, but without a state
        flags = ("--parent=a-*=account", "--parent=*-b=basket", "--parent=bank=account")
        done = await run_import(database, node, *flags, "--format=json")
        assert 1 == done.code
        report = json.loads(done.out)
        failures = sorted(report["failures"], key=lambda failure: failure["id"])
        assert [row.actor for row in bad] == [failure["actor"] for failure in failures]
        for reason, failure in zip(bad.values(), failures, strict=True):
            assert reason in failure["reason"]
        assert ["shop/bank"] == warned(report)["name_taken"]
        assert 7 == await client.invoke("shop", "a-1", "add", 0)

        done = await run_import(database, node, *flags, "--skip=id:0", "--parent=id:1=account")
        assert "failed: shop/locked: the key is wrong" in done.out
        assert "line\nbreak" not in done.out
        assert 2 == await client.invoke("shop", "twin", "add", 0)


async def test_mistakes_in_the_command_are_explained_and_write_nothing(postgresql, nodes, monkeypatch):
    postgresql.sql("CREATE TABLE snapshots AS SELECT 1 AS id")  # of another application
    node = await nodes.start("a", *store_flags(postgresql.url))
    postgresql.sql("DROP TABLE snapshots")
    assert "has no table snapshots" in (await run_import(postgresql, node)).err

    create_snapshots(postgresql.url, [Row("bank", cents(1))])
    assert "no row matches 'shop.Typo'" in (await run_import(postgresql, node, "--parent=shop.Typo=account")).err
    assert "expected PATTERN=TEMPLATE" in (await run_import(postgresql, node, "--parent=account")).err
    monkeypatch.delenv("SPAWN_STATESTORE_KEY")
    assert "set SPAWN_STATESTORE_KEY" in (await run_import(postgresql, node)).err

    async with Client(node.grpc) as client:
        assert None is await client.state.get("shop", "bank")
        assert not await names_the_command(client)
