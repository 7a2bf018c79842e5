"""Editors of a trial cluster: passes their WebSockets on to the node that `?node=` names, and has a third author write.

So the page needs one address only, also where that is forwarded to another machine. A node sees a program on its own
machine; the page was judged before (`ui.server`).
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import importlib.util
from collections.abc import AsyncIterator, Mapping
from typing import Final

from aiohttp import ClientError, ClientSession, ClientWebSocketResponse, WSMsgType, web

from crdtmesh.edge.documents.connection import READ_BYTES_MAX
from crdtmesh.edge.documents.endpoint import Y_WEBSOCKET
from crdtmesh.trial.local_node import LocalNode

DOCUMENT: Final = "notes/page"
"""The document that the page opens."""

_AWAY: Final = 1013  # "try again later"


class Editors:
    """Passes messages on, both ways, until one side ends."""

    def __init__(self, nodes: Mapping[str, LocalNode]) -> None:
        self._nodes = nodes

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse | None:
        """Serves one connection until it ends; None for a request that is not for here."""
        is_socket = request.headers.get("Upgrade", "").lower() == "websocket"
        node = request.query.get("node", "")
        if not is_socket or not request.path.startswith(Y_WEBSOCKET) or node not in self._nodes:
            return None
        page = web.WebSocketResponse(max_msg_size=READ_BYTES_MAX, compress=False)
        await page.prepare(request)
        url = f"ws://{self._nodes[node].http}{request.raw_path.partition('?')[0]}"
        try:
            async with ClientSession() as session, session.ws_connect(url, max_msg_size=READ_BYTES_MAX) as there:
                reason = await _join(page, there)
                await page.close(code=there.close_code or _AWAY, message=reason.encode())
        except (ClientError, ConnectionError):
            await page.close(code=_AWAY)
        return page


@contextlib.asynccontextmanager
async def calculating(node: LocalNode) -> AsyncIterator[None]:
    """Has the program of the example answer lines such as `=12*7` at one node while the block runs."""
    if importlib.util.find_spec("pycrdt") is None:
        yield
        return
    # By name, as the demo's application: a checkout has the same file as `examples`, too.
    program = importlib.import_module("crdtmesh.examples.editor.calculator")
    task = asyncio.create_task(program.calculate(f"http://{node.http}{Y_WEBSOCKET}{DOCUMENT}"))
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def _join(page: web.WebSocketResponse, node: ClientWebSocketResponse) -> str:
    """Passes on until one of them has closed; why it has."""
    ways = [asyncio.create_task(_pass_on(page, node)), asyncio.create_task(_pass_on(node, page))]
    try:
        done, _ = await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()
    finally:
        for way in ways:
            way.cancel()
        await asyncio.gather(*ways, return_exceptions=True)


async def _pass_on(
    source: web.WebSocketResponse | ClientWebSocketResponse, target: web.WebSocketResponse | ClientWebSocketResponse
) -> str:
    while (message := await source.receive()).type is WSMsgType.BINARY:
        await target.send_bytes(message.data)
    return str(message.extra or "") if message.type is WSMsgType.CLOSE else ""
