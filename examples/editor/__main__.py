"""Serves the editor page, gives each visitor an access ticket, and runs the automated author.

    crdtmesh up
    npm install --prefix examples/editor
    python -m examples.editor

Then open http://127.0.0.1:8000. To spread the visitors over several nodes, pass their HTTP addresses: `python -m
examples.editor 127.0.0.1:9001 127.0.0.1:9002`.
"""

import asyncio
import contextlib
import itertools
import os
import sys
from pathlib import Path

from aiohttp import web

from crdtmesh.sdk import Client
from examples.editor.calculator import calculate

DOCUMENT = "notes/demo"
FOLDER = Path(__file__).parent


def application(client: Client, nodes: list[str]) -> web.Application:
    """Returns the web application that serves the page and its requests."""
    turns = itertools.cycle(nodes)

    async def visit(_: web.Request) -> web.Response:
        ticket = await client.ticket(DOCUMENT, write=True)
        return web.json_response({"node": next(turns), "document": DOCUMENT, "ticket": ticket})

    async def serve(request: web.Request) -> web.FileResponse:
        return web.FileResponse(FOLDER / (request.path.removeprefix("/") or "index.html"))

    made = web.Application()
    made.add_routes([web.get("/", serve), web.get("/bundle.js", serve), web.get("/visit", visit)])
    return made


async def main(nodes: list[str], port: int = 8000) -> None:
    """Runs until it is interrupted."""
    async with Client(os.environ.get("CRDTMESH_ENDPOINT", "127.0.0.1:9980")) as client:
        runner = web.AppRunner(application(client, nodes))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", port).start()
        print(f"http://127.0.0.1:{port}", flush=True)
        try:
            await calculate(f"http://{nodes[0]}/mesh/y/{DOCUMENT}")
        finally:
            await runner.cleanup()


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main(sys.argv[1:] or ["127.0.0.1:9001"]))
