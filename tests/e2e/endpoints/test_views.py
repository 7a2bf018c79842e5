"""SQL views on real nodes: every way to call them, slow queries, a killed query process, and a rebuild."""

import asyncio
import os
import signal
from pathlib import Path

import grpc
from aiohttp import ClientSession

from crdtmesh.sdk.client.client import Client
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import hosted
from tests.unit.crdtmesh.edge.views.depot import contract

COUNTING = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT :least) SELECT max(i) AS count FROM n"
VIEWS = contract(
    One="SELECT sku, count FROM stock_list WHERE sku = :sku",
    All=("SELECT sku, count FROM stock_list ORDER BY sku", "Items", "items", 2),
    Slow=COUNTING,
)


def query_process(node):
    children = Path(f"/proc/{node.pid}/task").glob("*/children")
    pids = [int(pid) for file in children for pid in file.read_text().split()]
    return next(pid for pid in pids if b"views.process" in Path(f"/proc/{pid}/cmdline").read_bytes())


async def test_views_are_answered_by_a_node_without_a_host(nodes, tmp_path):
    (tmp_path / "protos").mkdir()
    (tmp_path / "protos" / "depot.proto").write_text(VIEWS)
    flags = ("--protos", str(tmp_path / "protos"), "--system", "depot")
    a = await nodes.start("a", *flags, "--actors", "tests.e2e.stock:system")
    assert await eventually(lambda: hosted([a]))
    async with Client(a.grpc, timeout=20) as client:
        for sku, count in (("a", 1), ("b", 2), ("c", 3), ("a", 4)):
            await client.invoke("depot", "shelf", "put", {"sku": sku, "count": count})
    b = await nodes.start("b", *flags, join=a)

    async with ClientSession(f"http://{b.http}") as http, grpc.aio.insecure_channel(b.grpc) as channel:

        async def get(path, **headers):
            async with http.get(path, headers=headers) as response:
                found = await response.json()
                return [row["count"] for row in found.get("items", [])] if response.ok else response.status

        async def shows(path, expected):
            return expected == await get(path)

        assert await eventually(lambda: shows("/all", [4, 2]))
        assert ([3], 400) == (await get("/all", page="2"), await get("/all", page="0"))
        assert [4, 2, 3] == await get("/all", **{"page-size": "3"})
        assert b"\x0a\x05\x0a\x01b\x10\x02" == await channel.unary_unary("/depot.StockList/One")(b"\x0a\x01b")
        invoked = await crdtmesh(
            "invoke", "depot/StockList", "One", '{"sku": "c"}', "--format", "json", endpoint=b.grpc
        )
        assert '"count": 3' in invoked.out

        endless = asyncio.ensure_future(get("/slow?least=-1"))
        assert ([500_000], [4], False) == (await get("/slow?least=500000"), await get("/one?sku=a"), endless.done())

        rebuilt = await crdtmesh("actors", "rebuild", "depot/StockList", "--format", "json", endpoint=b.grpc)
        assert {"rebuilt": 1, "events": 4} == rebuilt.json()
        assert await eventually(lambda: shows("/all", [4, 2]))
        assert 504 == await endless

        async with Client(b.grpc, timeout=20) as client:  # the projection is stuck on the other node
            for sku, count in (("b", -1), ("a", 5)):
                await client.invoke("depot", "shelf", "put", {"sku": sku, "count": count})

            async def is_skipped():
                stuck = [call.id for call in await client.kept_calls() if "negative" in call.reason]
                return bool(stuck) and all(await client.drop_calls(*stuck))

            assert await eventually(is_skipped)
            assert await eventually(lambda: shows("/all", [5, 2]))

        os.kill(query_process(b), signal.SIGKILL)
        assert 503 == await get("/all")
        assert await eventually(lambda: shows("/all", [5, 2]))
