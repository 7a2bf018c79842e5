"""Streamed answers that end with the rights of their reader. Apart from `api`: mypyc compiles no async generators."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator

from crdtmesh.edge.access import Access
from crdtmesh.edge.http_api.request import Request


async def while_authorized(
    access: Access, pieces: AsyncGenerator[bytes, None], request: Request
) -> AsyncGenerator[bytes, None]:
    """A stream, until the token of its reader is revoked."""
    with access.lasting(request.transport.abort):
        async with contextlib.aclosing(pieces):
            async for piece in pieces:
                yield piece
