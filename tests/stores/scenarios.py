"""Three real nodes on each database, under load and with faults. `make e2e` runs this file.

Writers add distinct elements to sets, at the levels `local` and `majority`. No acknowledged element may be lost.
"""

import asyncio
import contextlib
import itertools
import secrets

import pytest

from crdtmesh.sdk import CallError, Client
from tests.e2e.cli import eventually
from tests.stores.nodes import Nodes, kill_and_wipe, status_when, store_flags


class Load:
    """Two writers at each node of `running`, which the scenario changes."""

    def __init__(self, running):
        self.running = running
        self.acknowledged = set()
        self.confirmed_by_majority = 0
        self._numbers = itertools.count()

    async def __aenter__(self):
        self._writers = [
            asyncio.create_task(self._write(at, level)) for at in range(3) for level in ("local", "majority")
        ]
        return self

    async def __aexit__(self, *_):
        for writer in self._writers:
            writer.cancel()
        for ended in await asyncio.gather(*self._writers, return_exceptions=True):
            assert isinstance(ended, asyncio.CancelledError), ended

    async def _write(self, at, level):
        while True:
            with contextlib.suppress(CallError):
                async with Client(self.running[at].grpc) as client:
                    while True:
                        number = next(self._numbers)
                        orders = client.set("shop", f"orders-{number % 8}", write=level, timeout=5, without_value=True)
                        await orders.add(number)
                        self.acknowledged.add(number)
                        self.confirmed_by_majority += level == "majority"
                        await asyncio.sleep(0.005)
            await asyncio.sleep(0.1)

    async def goes_on(self):
        """Waits until a majority has confirmed further writes."""
        wanted = self.confirmed_by_majority + 100

        async def check():
            return self.confirmed_by_majority >= wanted

        assert await eventually(check, timeout_s=90), "no majority confirms writes"

    async def require_all_at(self, nodes):
        for node in nodes:

            async def has_all(node=node):
                async with Client(node.grpc) as client:
                    sets = [await client.set("shop", f"orders-{number}").get() for number in range(8)]
                return self.acknowledged <= set(itertools.chain(*sets))

            assert await eventually(has_all), f"{node.name} lacks acknowledged writes"
        print(f"{len(self.acknowledged)} acknowledged writes are on all nodes")


async def voters_are(count, nodes):
    for node in nodes:
        await status_when(node, lambda now: len(now.majority.voters) == count and not now.majority.missing)


@pytest.fixture
async def nodes(tmp_path):
    async with Nodes(tmp_path) as made:
        yield made


async def start_three(nodes, names, *flags):
    running = []
    for name in names:
        running.append(await nodes.start(name, *flags, join=running))
    await voters_are(3, running)
    return running


async def test_nodes_are_killed_and_lose_their_directories(database, nodes):
    running = await start_three(nodes, "abc", *store_flags(database.url))
    async with Load(running) as load:
        for victims in ([running[0]], running[1:], running):
            await load.goes_on()
            await kill_and_wipe(*victims)
            await asyncio.gather(*(node.start() for node in victims))
        await load.goes_on()
    await load.require_all_at(running)


async def test_database_crashes_under_load(database, nodes):
    running = await start_three(nodes, "abc", *store_flags(database.url))
    async with Load(running) as load:
        for down_s in (0, 1, 12):
            await load.goes_on()
            database.server.kill()
            await asyncio.sleep(down_s)
            await asyncio.to_thread(database.server.start)
        await load.goes_on()
    # What the nodes have afterwards comes from the database alone.
    await kill_and_wipe(*running)
    await asyncio.gather(*(node.start() for node in running))
    await load.require_all_at(running)


async def test_rollout_with_random_names_and_one_surge_node(database, nodes):
    flags = (*store_flags(database.url), "--store-claim")
    names = (f"pod-{secrets.token_hex(3)}" for _ in itertools.count())
    running = await start_three(nodes, itertools.islice(names, 3), *flags)
    async with Load(running) as load:
        for at in (0, 1, 2, 0, 1, 2):
            old, running[at] = running[at], await nodes.start(next(names), *flags, join=running)
            assert 0 == await old.stop()
            await load.goes_on()
        await voters_are(3, running)
        assert [(4,)] == database.sql("SELECT count(*) FROM crdtmesh_stores")
        await kill_and_wipe(*running)
        first = await nodes.start(next(names), *flags)
        running[:] = [first, *[await nodes.start(next(names), *flags, join=[first]) for _ in range(2)]]
        await load.goes_on()
    await voters_are(3, running)
    await load.require_all_at(running)


async def test_nodes_stop_when_the_database_is_set_back_and_resume_as_from_a_backup(database, nodes):
    running = await start_three(nodes, "abc", *store_flags(database.url))
    async with Load(running) as load:
        await load.goes_on()
    set_back = database.server.save(database.url)
    async with Load(running) as lost:
        await lost.goes_on()
    set_back()
    assert 0 not in [await node.ended() for node in running]
    await asyncio.gather(*(node.start() for node in running))
    for node in running:
        await status_when(node, lambda now: any("was set back" in warning for warning in now.warnings))
    await load.require_all_at(running)
    async with Load(running) as later:
        await later.goes_on()
