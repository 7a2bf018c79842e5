"""The manual's two-mesh setup: a site with its own mesh forwards orders to the mesh that all sites share."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import linked
from tests.e2e.test_guide import PYTHON

PAGE = Path(__file__).parents[2] / "docs" / "operations/deploying.md"
ORDERS = 300


class Sites:
    """The hall runs a node in each mesh. The office runs a node in the shared mesh only."""

    def __init__(self, folder: Path) -> None:
        def node(name: str, cluster: str, *arguments: str) -> LocalNode:
            actors = ("--actors", f"{cluster}:system", "--discovery", "static")
            return LocalNode(
                name, folder, cluster=cluster, arguments=(*actors, *arguments), environment={"PYTHONPATH": str(folder)}
            )

        self.office = node("office", "company")
        self.shared = node("hall-shared", "company", "--join", self.office.gossip)
        self.hall = node("hall", "hall")
        for match in PYTHON.finditer(PAGE.read_text()):
            text = match["text"].replace("127.0.0.2:9980", self.shared.grpc)
            (folder / match["name"]).write_text(re.sub("delay=30", "delay=1", text))

    @property
    def all(self) -> list[LocalNode]:
        return [self.office, self.shared, self.hall]


@pytest.fixture
async def sites(tmp_path: Path) -> AsyncIterator[Sites]:
    print(f"logs in {tmp_path}")
    made = Sites(tmp_path)
    try:
        await asyncio.gather(*(node.start() for node in made.all))
        yield made
    finally:
        await asyncio.gather(*(node.kill() for node in made.all))


async def test_orders_of_a_site_reach_the_shared_mesh_once_each(sites: Sites) -> None:
    assert await eventually(lambda: linked([sites.office, sites.shared]))
    orders = {f"order-{number}": f"{number} crates" for number in range(ORDERS)}

    async def place() -> None:
        async with Client(sites.hall.grpc) as client:
            for number, item in orders.items():
                await client.invoke("hall", "till", "order", {"number": number, "item": item})

    async def break_the_line() -> None:
        await sites.office.kill()  # nothing comes through to the office
        await sites.shared.kill()  # nor to the other node of the hall
        await asyncio.sleep(2)
        await sites.shared.start()
        await sites.office.start()

    await asyncio.gather(place(), break_the_line())
    async with Client(sites.office.grpc) as client:

        async def all_are_there() -> bool:
            found = await client.state.get("company", "orders", "LWWMap")
            return found is not None and orders == found.value

        assert await eventually(all_are_there, timeout_s=40)


async def test_members_report_which_mesh_they_belong_to(sites: Sites) -> None:
    for node, cluster in ((sites.hall, "hall"), (sites.shared, "company")):
        shown = await crdtmesh("members", endpoint=node.grpc)
        assert {"CLUSTER", cluster} == {line.split()[-1] for line in shown.out.splitlines()}
        assert cluster == (await crdtmesh("members", "--format", "json", endpoint=node.grpc)).json()["cluster"]
