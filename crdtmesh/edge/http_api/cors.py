"""Web pages of other origins: which may call contracts, and the headers by which a browser lets them (CORS).

Only routes that say so are for pages; the node's own paths are none of them.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

from crdtmesh.edge.http_api.request import Fields, Reply, Request
from crdtmesh.edge.http_api.routes import Route

# Browsers take two hours at most.
_MAX_AGE_S: Final = 7_200
# All headers: actions have their own, and a page that may call gets the answer anyhow.
_EXPOSED: Final = "*"

_OWN_PORT: Final = re.compile(r"^(http://.*):80$|^(https://.*):443$")


class CorsPolicy:
    """The pages that may call."""

    def __init__(self, origins: Collection[str] = ()) -> None:
        # Browsers leave a port out that goes without saying.
        self._origins = frozenset(_OWN_PORT.sub(r"\1\2", origin) for origin in origins)

    def fields(self, request: Request) -> Fields:
        """The headers for the browser of a page that may call; none for every other request."""
        origin = request.headers.get("Origin")
        if origin is None or origin not in self._origins:
            return ()
        return ("Access-Control-Allow-Origin", origin), ("Access-Control-Expose-Headers", _EXPOSED), ("Vary", "Origin")


def is_preflight(request: Request) -> bool:
    """Whether a browser asks if a page may send a request."""
    return request.method == "OPTIONS" and "Access-Control-Request-Method" in request.headers


async def _serve_preflight(request: Request) -> Reply:
    """The answer to a browser that asks for a page that may call."""
    fields = [
        ("Access-Control-Allow-Methods", request.headers["Access-Control-Request-Method"]),
        ("Access-Control-Allow-Headers", request.headers.get("Access-Control-Request-Headers", "")),
        ("Access-Control-Max-Age", str(_MAX_AGE_S)),
    ]
    if request.headers.get("Access-Control-Request-Private-Network") == "true":
        fields.append(("Access-Control-Allow-Private-Network", "true"))
    return Reply(204, tuple(fields), b"")


PREFLIGHT: Final = Route("preflight", _serve_preflight, is_for_pages=True)
"""For every path that is not the node's own: else a page could not read that there is no such method."""
