"""Ends a streamed response when its reader loses access.

This is separate from `api`, because mypyc cannot compile async generators.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator

from crdtmesh.edge.access import Access
from crdtmesh.edge.http_api.request import Request


async def while_authorized(access: Access, pieces: AsyncGenerator[bytes], request: Request) -> AsyncGenerator[bytes]:
    """Yields a stream's pieces, and aborts the connection if the reader's token or ticket is revoked or expires."""
    with access.lasting(request.transport.abort):
        async with contextlib.aclosing(pieces):
            async for piece in pieces:
                yield piece
