"""Mirroring state from real nodes into SQLite tables, by command and when one watch cannot list all keys."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import signal
import sqlite3
import stat
import sys
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.mirror import mirror
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.client.watch import WatchEvent
from crdtmesh.sdk.errors import CallError, LimitReached
from crdtmesh.sdk.sql.sql_tables import SqlTables
from tests.e2e.cli import crdtmesh, eventually, start_python
from tests.e2e.conftest import Nodes


async def test_sql_works_and_a_mirror_survives_a_killed_node(nodes: Nodes, tmp_path: Path) -> None:
    a = await nodes.start("a")
    file = tmp_path / "state.sqlite"

    def read() -> list[tuple[str, int]]:
        with contextlib.closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as database:
            return database.execute("SELECT name, value FROM entries ORDER BY name").fetchall()

    async def shows(*expected: tuple[str, int]) -> bool:
        return [*expected] == read()

    async with Client(a.grpc, timeout=20) as client:
        await client.state.update("test", "tea", "PNCounter", Operation("increment", (5,)))
        await client.state.update("test", "milk", "PNCounter", Operation("increment", (3,)))
        query = "select name from entries where value > 4"
        asked = await crdtmesh("sql", "test/", query, "--format", "json", endpoint=a.grpc)
        assert {"rows": [{"name": "tea"}]} == asked.json()
        wrong = await crdtmesh("sql", "test/", "select * from cart", "--format", "json", endpoint=a.grpc)
        assert "no such table: cart; the tables are entries" == wrong.error()["error"]

        command = ("-m", "crdtmesh.cli", "mirror", "test/", str(file), "--follow", "--format", "json")
        following = await start_python(*command, endpoint=a.grpc)
        assert following.stdout is not None
        assert {"entries": 2, "tables": ["entries"]} == json.loads(await following.stdout.readline())
        assert 0o600 == stat.S_IMODE(file.stat().st_mode)
        assert [("milk", 3), ("tea", 5)] == read()
        await a.kill()
        await a.start()
        await client.state.delete("test", "milk")
        await client.state.update("test", "tea", "PNCounter", Operation("increment", (1,)))
        assert await eventually(lambda: shows(("tea", 6)))
        following.send_signal(signal.SIGINT)
        assert 130 == await asyncio.wait_for(following.wait(), 20)
        assert [("tea", 6)] == read()


async def test_datasette_and_pandas_read_a_mirror_while_its_node_is_killed(nodes: Nodes, tmp_path: Path) -> None:
    pytest.importorskip("datasette")
    pytest.importorskip("pandas")
    a = await nodes.start("a", "--actors", "tests.e2e.sales:system")
    command = ("-m", "crdtmesh.cli", "mirror", "shop/", str(tmp_path / "shop.sqlite"), "--follow", "--format", "json")

    async with Client(a.grpc, timeout=20) as client, asyncio.timeout(100), contextlib.AsyncExitStack() as stack:

        async def put(cart: str) -> bool:
            with contextlib.suppress(CallError):
                await client.invoke("shop", cart, "put", "milk", parent="cart", operation_id=cart)
                return True
            return False

        assert await eventually(lambda: put("ann"))
        following = await start_python(*command, endpoint=a.grpc)
        stack.callback(following.kill)
        assert following.stdout is not None
        await following.stdout.readline()
        serving = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "datasette", "serve", "shop.sqlite", "--port", "0"),
            cwd=tmp_path,
            stderr=asyncio.subprocess.PIPE,
        )
        stack.callback(serving.kill)
        assert serving.stderr is not None
        address = ""
        while not address:
            line = (await serving.stderr.readline()).decode()
            address = line.partition("http://")[2].partition(" ")[0]

        async def shown() -> list[str]:
            response = await asyncio.to_thread(urlopen, f"http://{address}/shop/cart.json?_shape=array&_sort=name")
            with response:
                return [row["name"] for row in json.load(response)]

        assert ["ann"] == await shown()
        await a.kill()
        assert ["ann"] == await shown()
        await a.start()
        assert await eventually(lambda: put("bob"), timeout_s=20.0)

        async def has_both() -> bool:
            return await shown() == ["ann", "bob"]

        assert await eventually(has_both)
        (asked,) = re.findall(r"`(pandas\.read_sql\(.*?\))`", Path("docs/guides/sql.md").read_text())
        read = await asyncio.create_subprocess_exec(
            *(sys.executable, "-c", f"import pandas, sqlite3; print(*{asked}['name'])"),
            cwd=tmp_path,
            stdout=asyncio.subprocess.PIPE,
        )
        out, _ = await read.communicate()
        assert b"ann bob\n" == out


async def test_events_and_calls_are_tables(nodes: Nodes, tmp_path: Path) -> None:
    a = await nodes.start("a", "--actors", "tests.e2e.sales:system")
    file = tmp_path / "shop.sqlite"

    def read(query: str) -> list[Any]:
        with contextlib.closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as database:
            return database.execute(query).fetchall()

    async with Client(a.grpc, timeout=20) as client:

        async def put(cart: str, item: str) -> bool:
            with contextlib.suppress(CallError):
                await client.invoke("shop", cart, "put", item, parent="cart", operation_id=f"{cart}-{item}")
                return True
            return False

        assert await eventually(lambda: put("ann", "milk"))
        assert await put("bob", "tea")
        assert await put("ann", "select")
        await client.send("shop", "ann", "put", 'a"b', parent="cart", delay=3_600)
        query = "select name, place, event, value->>'item' as item from events order by name, place"
        asked = await crdtmesh("sql", "shop/", query, "--format", "json", endpoint=a.grpc)
        rows = [tuple(row.values()) for row in asked.json()["rows"]]
        assert [("ann", 1, "Put", "milk"), ("ann", 2, "Put", "select"), ("bob", 1, "Put", "tea")] == rows
        query = "select name, template, action, argument from calls"
        asked = await crdtmesh("sql", "shop/", query, "--format", "json", endpoint=a.grpc)
        assert [("ann", "cart", "put", json.dumps('a"b'))] == [tuple(row.values()) for row in asked.json()["rows"]]

        command = ("-m", "crdtmesh.cli", "mirror", "shop/", str(file), "--events", "--follow", "--format", "json")
        following = await start_python(*command, endpoint=a.grpc)
        assert following.stdout is not None
        await following.stdout.readline()
        await a.kill()
        await a.start()
        assert await eventually(lambda: put("bob", "after"), timeout_s=20.0)

        async def shows() -> bool:
            return [("ann", 2), ("bob", 2)] == read("select name, max(place) from events group by name")

        assert await eventually(shows)
        following.send_signal(signal.SIGINT)
        assert 130 == await asyncio.wait_for(following.wait(), 20)


class Bounded(Client):
    """A client that simulates nodes whose watches return at most one key."""

    def watch(self, system: str, key: str | None = None, **options: Any) -> AsyncGenerator[WatchEvent]:
        if key is None and len(options["prefix"]) < 2:
            return self._refused()
        return super().watch(system, key, **options)

    async def _refused(self) -> AsyncGenerator[WatchEvent]:
        raise LimitReached("more entries are selected than a watch has", outcome="not_applied")
        yield


async def test_oversized_watch_is_split_and_new_prefixes_are_found(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mirror, "_SPLIT_MIN", 1)
    monkeypatch.setattr(mirror, "LOOK_INTERVAL_S", 0.05)
    a = await nodes.start("a")
    database = sqlite3.connect(":memory:", isolation_level=None)

    async def nobody(*_: object) -> None:
        return None

    async def keys() -> list[str]:
        return [name for (name,) in database.execute("SELECT name FROM entries ORDER BY name")]

    async with Bounded(a.grpc) as client:
        for key in ("a", "ab", "abc", "b\U0010ffff", "\ud7ffx"):
            await client.state.update("test", key, "EWFlag", Operation("enable"))
        following = mirror.Mirror(client, "test", "", SqlTables(database), decoded=nobody)
        task = asyncio.create_task(following.follow(lambda: None))
        await asyncio.wait_for(following.whole.wait(), 20)
        assert ["a", "ab", "abc", "b\U0010ffff", "\ud7ffx"] == await keys()
        await client.state.update("test", "zz", "EWFlag", Operation("enable"))
        await client.state.delete("test", "a")

        async def caught_up() -> bool:
            return ["ab", "abc", "b\U0010ffff", "zz", "\ud7ffx"] == await keys()

        assert await eventually(caught_up)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    database.close()
