"""The web UI's static files, as browsers and proxies request them."""

from __future__ import annotations

import pytest
from aiohttp.test_utils import make_mocked_request

from crdtmesh.ui.files import PATH, serve


@pytest.mark.parametrize(
    ("known", "status"), [("{}", 304), ("W/{}", 304), ('"other", {}', 304), ("*", 304), ('"other"', 200), (None, 200)]
)
async def test_a_file_that_is_known_is_not_sent_again(known: str | None, status: int) -> None:
    tag = dict((await serve(PATH, make_mocked_request("GET", PATH))).fields)["ETag"]

    headers = {} if known is None else {"If-None-Match": known.format(tag)}
    answer = await serve(PATH, make_mocked_request("GET", PATH, headers=headers))

    assert (status, status == 200) == (answer.status, bool(answer.body))
