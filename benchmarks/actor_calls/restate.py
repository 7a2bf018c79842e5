"""Restate on loopback, with its default of a sync before each reply. A counter is a virtual object.

Each product is a virtual object too, because the calls of one object with all products would run one at a time.

The handlers run under Hypercorn, and the client calls the HTTP ingress with aiohttp.
With the arguments `serve PORT` this module runs the handlers, and otherwise it is a client.
"""

from __future__ import annotations

import asyncio
import sys
from typing import Any, Final

import aiohttp

from benchmarks.actor_calls import workloads
from benchmarks.load import Job, run_client, run_loop
from benchmarks.measures import Sample
from benchmarks.processes import ChildFailed, Children, Server
from crdtmesh.trial.local_node import free_ports

_HOST: Final = "127.0.0.1"
_START_TIMEOUT_S: Final = 120.0
_PROGRAM: Final = "benchmarks.systems.program"
_OFFLINE: Final = ("RESTATE_DISABLE_TELEMETRY=true", "DO_NOT_TRACK=1", "AWS_EC2_METADATA_DISABLED=true")


def start(children: Children) -> tuple[list[Server], str]:
    """Starts the server and the handlers, and returns them with the address of the ingress."""
    fabric, admin, ingress, handlers = map(str, free_ports(4))
    settings = [f"RESTATE_BASE_DIR={children.folder('restate')}", "RESTATE_LOG_FILTER=warn", *_OFFLINE]
    for prefix, port in (("RESTATE_", fabric), ("RESTATE_ADMIN__", admin), ("RESTATE_INGRESS__", ingress)):
        settings += [f"{prefix}BIND_IP={_HOST}", f"{prefix}BIND_PORT={port}"]
        settings += [f"{prefix}ADVERTISED_HOST={_HOST}", f"{prefix}LISTEN_MODE=tcp"]
    server = children.server("restate", [_PROGRAM, ingress, "env", *settings, "restate-server"])
    service = children.server("handlers", [_PROGRAM, handlers, sys.executable, "-m", __name__, "serve", handlers])
    run_loop(_post_until_accepted(f"http://{_HOST}:{admin}/deployments", {"uri": f"http://{service.address}"}))
    run_loop(_post_until_accepted(f"http://{server.address}/worker/echo", ""))
    return [server, service], server.address


async def _post_until_accepted(url: str, body: object) -> None:
    """Repeats a request, because the server opens its ports before it can handle requests."""
    last_error = "no response"
    try:
        async with asyncio.timeout(_START_TIMEOUT_S), aiohttp.ClientSession(raise_for_status=True) as session:
            while True:
                try:
                    async with session.post(url, json=body):
                        return
                except aiohttp.ClientError as error:
                    last_error = str(error)
                    await asyncio.sleep(0.1)
    except TimeoutError:
        raise ChildFailed(f"restate: {url} failed for {_START_TIMEOUT_S:.0f} s: {last_error}") from None


async def _increment(ctx: Any) -> int:
    count: int = (await ctx.get("count") or 0) + 1
    ctx.set("count", count)
    return count


async def _put(ctx: Any, cents: int) -> int:
    ctx.set("product", {"name": ctx.key(), "cents": cents})
    return cents


async def _echo(_ctx: Any, text: str) -> str:
    return text


async def serve(port: str) -> None:
    """Runs the handlers until SIGTERM."""
    import hypercorn.asyncio
    import restate

    account = restate.VirtualObject("account")
    account.handler(name="increment")(_increment)
    product = restate.VirtualObject("product")
    product.handler(name="put")(_put)
    worker = restate.Service("worker")
    worker.handler(name="echo")(_echo)
    # By default Hypercorn closes a connection after 1,000 requests, which would fail the invocations in flight.
    config = hypercorn.Config.from_mapping(
        bind=[f"{_HOST}:{port}"], keep_alive_max_requests=10**9, keep_alive_timeout=3600, graceful_timeout=0
    )
    await hypercorn.asyncio.serve(restate.app([account, product, worker]), config)


async def client(job: Job) -> Sample:
    """Runs the work of `job.case`."""
    async with aiohttp.ClientSession(f"http://{job.address}", raise_for_status=True) as session:

        async def echo(_name: str, text: str) -> str:
            async with session.post("/worker/echo", json=text) as response:
                return str(await response.json())

        async def increment(name: str) -> int:
            # A handler without an argument refuses a request that has a content type.
            async with session.post(f"/account/{name}/increment", skip_auto_headers=["Content-Type"]) as response:
                return int(await response.json())

        async def put(key: str, cents: int) -> int:
            async with session.post(f"/product/{key}/put", json=cents) as response:
                return int(await response.json())

        if job.case in workloads.PUTS:
            return await workloads.price_changes(put, job)
        return await workloads.measure(job, echo=echo, increment=increment)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        run_loop(serve(sys.argv[2]))
    else:
        run_client(client)
