"""The manual's two-mesh setup: a shop's mesh sends its orders to the head office's mesh."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.manual.guide_helpers import PYTHON

PAGE = Path(__file__).parents[3] / "docs" / "operations/sites.md"
ORDERS = 300


class Sites:
    """One node in each mesh, connected on loopback without TLS."""

    def __init__(self, folder: Path) -> None:
        def node(name: str, cluster: str, *arguments: str) -> LocalNode:
            actors = ("--actors", f"{cluster}:system", "--discovery", "static")
            return LocalNode(
                name, folder, cluster=cluster, arguments=(*actors, *arguments), environment={"PYTHONPATH": str(folder)}
            )

        self.office = node("office", "office")
        self.shop = node("shop", "shop", "--remote", f"office={self.office.grpc}")
        for match in PYTHON.finditer(PAGE.read_text()):
            (folder / match["name"]).write_text(match["text"])

    @property
    def all(self) -> list[LocalNode]:
        return [self.office, self.shop]


@pytest.fixture
async def sites(tmp_path: Path) -> AsyncIterator[Sites]:
    print(f"logs in {tmp_path}")
    made = Sites(tmp_path)
    try:
        await asyncio.gather(*(node.start() for node in made.all))
        yield made
    finally:
        await asyncio.gather(*(node.kill() for node in made.all))


@pytest.mark.long
async def test_orders_of_a_site_reach_the_office_after_an_outage(sites: Sites) -> None:
    orders = {f"order-{number}": f"{number} crates" for number in range(ORDERS)}

    async def place() -> None:
        async with Client(sites.shop.grpc) as client:
            for number, item in orders.items():
                await client.invoke("shop", "till", "order", {"number": number, "item": item})

    async def break_the_line() -> None:
        await sites.office.kill()
        await asyncio.sleep(2)
        await sites.office.start()

    await asyncio.gather(place(), break_the_line())
    async with Client(sites.office.grpc) as client:

        async def all_are_there() -> bool:
            found = await client.state.get("office", "orders", "LWWMap")
            return found is not None and orders == found.value

        assert await eventually(all_are_there, timeout_s=40)


async def test_members_report_which_mesh_they_belong_to(sites: Sites) -> None:
    for node, cluster in ((sites.shop, "shop"), (sites.office, "office")):
        shown = await crdtmesh("members", endpoint=node.grpc)
        assert {"CLUSTER", cluster} == {line.split()[-1] for line in shown.out.splitlines()}
        assert cluster == (await crdtmesh("members", "--format", "json", endpoint=node.grpc)).json()["cluster"]
