"""Atomic updates give a group of entries one version, and a live copy never shows two versions in a group."""

import asyncio
import contextlib
import itertools

import pytest

from crdtmesh.sdk import CallError, EntryUpdate, Operation, System, action
from crdtmesh.testing import simulated

# These tests are about the client, so they run no handler.
pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:no handler or program ran")]

system = System("shop")


@system.actor("idle")
class Idle:
    @action
    def ping(self, ctx):
        pass


async def write(client, keys, version, size=0):
    await client.state.update_together(
        "shop", [EntryUpdate(key, "LWWRegister", Operation("set", ([version, "x" * size],))) for key in keys]
    )


@contextlib.asynccontextmanager
async def checked(client, groups):
    """Yields a live copy, and checks it after each change."""
    torn = []

    def check():
        torn.extend(keys[0] for keys in groups if len({copy.get(key, [None])[0] for key in keys}) > 1)

    async def follow():
        async for _ in copy.changes():
            check()

    async with client.live("shop") as copy:
        check()
        following = asyncio.ensure_future(follow())
        yield copy
        await copy.sync()
        following.cancel()
    assert [] == torn


@contextlib.asynccontextmanager
async def writing(client, groups):
    async def keep_writing(keys):
        for version in itertools.count(1):
            with contextlib.suppress(CallError):
                await write(client, keys, version)

    tasks = [asyncio.ensure_future(keep_writing(keys)) for keys in groups]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()


@simulated(system, seeds=1, count=1)
async def test_live_copy_shows_an_update_whole_that_exceeds_a_message(cluster):
    client, keys = cluster.client(), [f"{{album}}/{n}" for n in range(8)]
    async with checked(client, [keys]) as copy:
        await write(client, keys, 1, 200_000)
        await copy.sync()
        assert keys == list(copy)


@simulated(system, seeds=1, count=1)
async def test_live_copy_shows_updates_whole_during_the_first_and_a_later_snapshot(cluster):
    client, keys = cluster.client(), ["a/{order}", "z/{order}"]
    for n in range(8):
        await write(client, [f"m/{n}"], 1, 300_000)
    await write(client, keys, 0)
    async with writing(client, [keys]), checked(client, [keys]):
        cluster.disconnect("test")
        await asyncio.sleep(0.5)
