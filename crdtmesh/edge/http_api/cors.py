"""CORS: which other origins may call users' `.proto` services from a browser, and the headers that allow it.

This applies only to routes with `is_for_pages`, which excludes the node's own paths.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

from crdtmesh.edge.http_api.request import Fields, Reply, Request
from crdtmesh.edge.http_api.routes import Route

# How long a browser may cache a preflight response. Chromium caps this at two hours.
_MAX_AGE_S: Final = 7_200
# All headers are exposed, because actions define their own, and an allowed page can read the body anyway.
_EXPOSED: Final = "*"

_OWN_PORT: Final = re.compile(r"^(http://.*):80$|^(https://.*):443$")


class CorsPolicy:
    """The origins that may call users' `.proto` services."""

    def __init__(self, origins: Collection[str] = ()) -> None:
        # Browsers omit the default port from an origin.
        self._origins = frozenset(_OWN_PORT.sub(r"\1\2", origin) for origin in origins)

    def fields(self, request: Request) -> Fields:
        """Returns the CORS headers for a request from an allowed origin, and none for any other request."""
        origin = request.headers.get("Origin")
        if origin is None or origin not in self._origins:
            return ()
        return ("Access-Control-Allow-Origin", origin), ("Access-Control-Expose-Headers", _EXPOSED), ("Vary", "Origin")


def is_preflight(request: Request) -> bool:
    """Whether a request is a CORS preflight."""
    return request.method == "OPTIONS" and "Access-Control-Request-Method" in request.headers


async def _serve_preflight(request: Request) -> Reply:
    """Answers the preflight request of an allowed origin."""
    fields = [
        ("Access-Control-Allow-Methods", request.headers["Access-Control-Request-Method"]),
        ("Access-Control-Allow-Headers", request.headers.get("Access-Control-Request-Headers", "")),
        ("Access-Control-Max-Age", str(_MAX_AGE_S)),
    ]
    if request.headers.get("Access-Control-Request-Private-Network") == "true":
        fields.append(("Access-Control-Allow-Private-Network", "true"))
    return Reply(204, tuple(fields), b"")


PREFLIGHT: Final = Route("preflight", _serve_preflight, is_for_pages=True)
"""Serves CORS preflights at all paths except the node's own.

Otherwise a page could not read the error for an unknown method.
"""
