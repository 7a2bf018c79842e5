"""Runs the shop on three temporary nodes, with switches that take tills offline. A real shop needs none of this."""

import argparse
import asyncio
import contextlib
import signal
import socket
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

from crdtmesh.errors import StartError
from crdtmesh.sdk import Client
from crdtmesh.trial.cluster import Cluster

try:
    import uvicorn
    from fastapi import FastAPI, HTTPException
    from fastapi.responses import FileResponse
except ModuleNotFoundError:
    sys.exit("the shop needs two more packages: pip install fastapi uvicorn")

from .till import Till
from .web import till_app

FIRST_DELIVERY = {"coffee": 30, "tea": 12, "cake": 1}
JOIN_TIMEOUT_S = 60


class Server(uvicorn.Server):
    """Leaves signals to `run`, which must close the tills first, because uvicorn would wait for their streams."""

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Installs no signal handlers."""
        yield


@contextlib.asynccontextmanager
async def open_tills(cluster: Cluster) -> AsyncIterator[list[Till]]:
    """Opens a till at each node, once all nodes are voters, and fills the shelves."""
    async with contextlib.AsyncExitStack() as stack:
        tills = []
        for name, node in cluster.nodes.items():
            client = await stack.enter_async_context(Client(node.grpc))
            await wait_for_voters(client, len(cluster.nodes))
            till = Till(name, client)
            await stack.enter_async_context(till.opened())
            tills.append(till)
        for product, count in FIRST_DELIVERY.items():
            await tills[0].deliver("first", product, count)
        yield tills


async def wait_for_voters(client: Client, count: int) -> None:
    for _ in range(10 * JOIN_TIMEOUT_S):
        if len((await client.status()).majority.voters) == count:
            return
        await asyncio.sleep(0.1)
    raise StartError(f"the nodes did not find each other within {JOIN_TIMEOUT_S} s")


def demo_app(cluster: Cluster, tills: list[Till]) -> FastAPI:
    """Returns the page that shows all tills side by side."""
    app = FastAPI()
    online = dict.fromkeys(cluster.nodes, True)

    @app.get("/")
    async def page() -> FileResponse:
        return FileResponse(Path(__file__).with_name("demo.html"))

    @app.get("/network")
    async def network() -> dict[str, bool]:
        return online

    @app.put("/network/{name}", status_code=204)
    async def switch(name: str, is_online: bool) -> None:
        if name not in online:
            raise HTTPException(404)
        online[name] = is_online
        for other in online.keys() - {name}:
            cluster.set_cable(name, other, is_cut=not (is_online and online[other]))

    for till in tills:
        app.mount(f"/{till.name}", till_app(till))
    return app


async def run(listener: socket.socket, folder: Path) -> None:
    stopped = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number != signal.SIGHUP or signal.getsignal(number) is not signal.SIG_IGN:  # nohup ignores it
            asyncio.get_running_loop().add_signal_handler(number, stopped.set)
    cluster = Cluster(folder, 3, arguments=("--system", "shop", "--actors", f"{__package__}.actors:system"))
    print("starting three nodes", file=sys.stderr)
    try:
        await cluster.start()
        async with open_tills(cluster) as tills:
            server = Server(uvicorn.Config(demo_app(cluster, tills), log_level="warning"))
            serving = asyncio.create_task(server.serve([listener]))
            print(f"the shop:     http://127.0.0.1:{listener.getsockname()[1]}/   (Ctrl-C ends it)")
            print(f"the web UI:   http://{cluster.nodes['north'].http}/mesh/ui/", flush=True)
            await stopped.wait()
            server.should_exit = True
        await serving
    finally:
        # The data is about to be deleted, so the nodes have nothing to hand over.
        await asyncio.gather(*(node.end(kindly=False) for node in cluster.nodes.values()))


def main() -> None:
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description="Run the shop on three nodes.")
    parser.add_argument("--port", type=int, default=8000, help="port of the shop's page (default: 8000)")
    port = parser.parse_args().port
    try:
        listener = socket.create_server(("127.0.0.1", port))
    except (OSError, OverflowError) as error:
        sys.exit(f"cannot listen on port {port}: {error}; choose another with --port")
    with listener, tempfile.TemporaryDirectory(prefix="shop-") as folder:
        try:
            asyncio.run(run(listener, Path(folder)))
        except StartError as error:
            sys.exit(str(error))


if __name__ == "__main__":
    main()
