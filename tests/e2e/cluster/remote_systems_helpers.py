"""What `test_remote_systems` shares with other tests."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

from crdtmesh.sdk import (
    Client,
)
from tests.e2e.cli import eventually
from tests.e2e.sites import Line, Site, local


class Company:
    """A shop that calls the head office."""

    def __init__(self, folder: Path) -> None:
        self.shop = Site(folder, "shop")
        self.office = Site(folder, "office")
        self.line = Line()

    async def booked(self, index: int = 0) -> set[str]:
        async with Client(local(self.office.started[index])) as client:
            found = await client.state.get("office", "ledger", "ORSet")
        return set() if found is None else set(found.value)

    async def until_booked(self, *receipts: str) -> None:
        async def are_booked() -> bool:
            return set(receipts) <= await self.booked()

        assert await eventually(are_booked, timeout_s=120), set(receipts) - await self.booked()


@contextlib.asynccontextmanager
async def founded(folder: Path) -> AsyncIterator[Company]:
    company = Company(folder)
    try:
        await asyncio.gather(company.shop.admin("certs", "init"), company.office.admin("certs", "init"))
        await company.office.admit(company.shop, "office", "shop")
        yield company
    finally:
        company.line.close()
        await asyncio.gather(company.shop.kill(), company.office.kill())
