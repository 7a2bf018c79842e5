"""A client to whom a policy has closed a system finds none of its names, and all names of the other systems."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager

import pytest

from crdtmesh.sdk import Client, Context, Forbidden, Host, System, action, timer
from crdtmesh.sdk.client.queues import work_pages
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import WorkRequest
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.e2e.security.endpoints_helpers import Guarded


def system_of(name: str, entered: asyncio.Semaphore, release: asyncio.Event) -> System:
    system = System(name)

    @system.actor(f"{name}-desk", unnamed=True, state=dict, was=f"{name}-table")
    class Desk:
        @action
        async def wait(self, ctx: Context) -> None:
            entered.release()
            await release.wait()

    @system.actor(f"{name}-clock")
    class Clock:
        @timer(every="5m")
        def tick(self, ctx: Context) -> None:
            pass

    return system


@asynccontextmanager
async def serving(system: System, address: str) -> AsyncIterator[None]:
    host = Host(system, address)
    running = asyncio.create_task(host.run())
    try:
        await asyncio.wait_for(host.registered.wait(), 20)
        yield
    finally:
        host.stop()
        await running


async def listings(guarded: Guarded, client: Client, token: str) -> dict[str, str]:
    found = {
        "actors": await client.actors(),
        "instances": await client.instances(),
        "durable calls": await client.kept_calls(),
        "work": [page async for page in work_pages(client, WorkRequest())],
        "status": await client.status(),
        "_mesh": [each async for each in client.state.list("_mesh")],
    }
    async with aclosing(client.watch("_mesh")) as events:
        found["watch"] = snapshot = []
        async for event in events:
            snapshot.append(event)
            if event.kind == "complete":
                break
    for path in ("/metrics", "/mesh/v1/calls", "/mesh/v1/kept-calls"):
        reader, writer = await guarded.request(path, token=token)
        found[path] = await reader.read()
        writer.close()
    return {name: str(each) for name, each in found.items()}


async def test_listings_leave_out_a_closed_system(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    guarded, entered, release = Guarded(nodes), asyncio.Semaphore(0), asyncio.Event()
    tokens = [(await guarded.admin("tokens", "issue", name, "--role", "client")).json()["token"] for name in "ab"]
    (guarded.folder / "policies").mkdir()
    (guarded.folder / "policies/a.policy").write_text("type: deny\ncallers: client/a\ntarget_systems: pay*")
    await guarded.start()
    address = f"unix:{guarded.node.socket}"
    async with AsyncExitStack() as stack:
        local, calls = await stack.enter_async_context(Client(address)), []
        for name in ("payroll", "bakery"):
            await stack.enter_async_context(serving(system_of(name, entered, release), address))
            await local.spawn(name, "ann", parent=f"{name}-desk")
            await local.send(name, "ann", "wait", parent=f"{name}-desk", delay="1h")
            calls.append(asyncio.ensure_future(local.invoke(name, "ann", "wait", parent=f"{name}-desk")))
            await asyncio.wait_for(entered.acquire(), 20)
        stack.callback(release.set)
        monkeypatch.setenv("CRDTMESH_AUTHORITY", str(guarded.folder / "authority.pem"))

        monkeypatch.setenv("CRDTMESH_TOKEN", tokens[1])
        async with Client(guarded.endpoint) as other:

            async def shows_all() -> bool:
                return all("payroll" in text for text in (await listings(guarded, other, tokens[1])).values())

            assert await eventually(shows_all)

        monkeypatch.setenv("CRDTMESH_TOKEN", tokens[0])
        async with Client(guarded.endpoint) as till:
            for name, text in (await listings(guarded, till, tokens[0])).items():
                assert (False, True) == ("payroll" in text, "bakery" in text), name
            assert ["ann"] == [each.name for each in await till.instances("bakery", parent="bakery-desk")]
            assert ["bakery"] == [each.system for each in await till.kept_calls(limit=1)]
            with pytest.raises(Forbidden):
                await till.state.get("_mesh", "aliases", "LWWMap")
            with pytest.raises(Forbidden):
                await asyncio.wait_for(anext(aiter(till.subscribe("_mesh", "document presence"))), 20)
        release.set()
        await asyncio.gather(*calls)
