"""Editors of a trial cluster: proxies their WebSockets to the node named in `?node=`, and runs an automated author.

With the proxy, the web UI needs only one address, even if that address is forwarded to another machine. The node sees a
local client, so `ui.server` checks the browser's request first.
"""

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
"""The document that the web UI opens."""

_AWAY: Final = 1013  # WebSocket close code "try again later"
_UNSENDABLE: Final = (1005, 1006, 1015)  # RFC 6455 reserves them for connections that ended without a close code


class Editors:
    """A WebSocket proxy that forwards messages in both directions until one side closes."""

    def __init__(self, nodes: Mapping[str, LocalNode]) -> None:
        self._nodes = nodes

    async def serve(self, request: web.BaseRequest) -> web.StreamResponse | None:
        """Serves one connection until it ends. Returns None if the request is not an editor's WebSocket."""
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
                code = _AWAY if there.close_code in _UNSENDABLE else there.close_code
                await page.close(code=code or _AWAY, message=reason.encode())
        except ClientError, ConnectionError:
            await page.close(code=_AWAY)
        return page


@contextlib.asynccontextmanager
async def calculating(node: LocalNode) -> AsyncIterator[None]:
    """Runs the example calculator at one node during the block. It answers lines such as `=12*7` in the document."""
    if importlib.util.find_spec("pycrdt") is None:
        yield
        return
    # Imported by name, like the demo's application, because a checkout also has the same file under `examples`.
    program = importlib.import_module("crdtmesh.examples.editor.calculator")
    task = asyncio.create_task(program.calculate(f"http://{node.http}{Y_WEBSOCKET}{DOCUMENT}"))
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def _join(page: web.WebSocketResponse, node: ClientWebSocketResponse) -> str:
    """Forwards messages until either side closes, and returns the close reason."""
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
