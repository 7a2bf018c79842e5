"""CORS: which other origins may call the node."""

from __future__ import annotations

from types import SimpleNamespace
from typing import cast

import pytest

from crdtmesh.edge.http_api.cors import CorsPolicy
from crdtmesh.edge.http_api.request import Request


@pytest.mark.parametrize(
    ("setting", "sent"),
    [
        ("https://shop.example:443", "https://shop.example"),
        ("http://shop.example:80", "http://shop.example"),
        ("http://shop.example:443", "http://shop.example:443"),
        ("https://shop.example:8443", "https://shop.example:8443"),
    ],
)
def test_origin_is_matched_as_browsers_send_it(setting: str, sent: str) -> None:
    request = cast("Request", SimpleNamespace(headers={"Origin": sent}))

    assert ("Access-Control-Allow-Origin", sent) in CorsPolicy([setting]).fields(request)
    assert () == CorsPolicy([setting]).fields(cast("Request", SimpleNamespace(headers={"Origin": f"{sent}0"})))
