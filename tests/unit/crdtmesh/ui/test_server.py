"""Access control for the web UI that a trial cluster and `crdtmesh ui` serve on loopback."""

from __future__ import annotations

import aiohttp
import pytest
from yarl import URL

from crdtmesh.edge.access import PROXY_FIELDS
from crdtmesh.ui.api import MeshApi
from crdtmesh.ui.feed import Feed
from crdtmesh.ui.server import serving


@pytest.mark.parametrize("field", PROXY_FIELDS)
async def test_proxied_client_is_not_treated_as_local(field: str) -> None:
    async with serving(MeshApi({}, Feed({})), 0) as page, aiohttp.ClientSession() as session:
        address = page.replace("/mesh/ui/", "/mesh/v1/")
        async with session.get(address) as own, session.get(address, headers={field: "192.0.2.7"}) as passed_on:
            assert [200, 403] == [own.status, passed_on.status]
            assert field in await passed_on.text()


@pytest.mark.parametrize(("name", "status"), [("M%C3%BCller", 200), ("M%FCller", 400)])
async def test_url_must_be_utf_8(name: str, status: int) -> None:
    async with serving(MeshApi({}, Feed({})), 0) as page, aiohttp.ClientSession() as session:
        url = URL(page.replace("/mesh/ui/", f"/mesh/v1/?_={name}"), encoded=True)
        async with session.get(url) as response:
            assert status == response.status
