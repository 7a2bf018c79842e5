"""Three real nodes on each database, under load and with faults. `make e2e` runs this file.

Writers add distinct elements to sets, at the levels `local` and `majority`. No acknowledged element may be lost.
"""

import asyncio
import contextlib
import itertools
import secrets

from crdtmesh.persistence.base import LogRecord
from crdtmesh.persistence.sql.drivers import connect
from crdtmesh.sdk import CallError, Client
from tests.e2e.cli import eventually
from tests.stores.nodes import Deployment, card, kill_and_wipe, run, set_card, status_when, store_flags, voters_are
from tests.stores.stand import Stand, wait_until
from tests.stores.topologies import galera, with_hosts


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
        await status_when(running[0], lambda _: database.sql("SELECT count(*) FROM crdtmesh_stores") == [(3,)])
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


async def test_dump_has_no_text_and_no_old_key_after_a_rollout_a_scale_down_and_a_rotation(database, nodes, tmp_path):
    pods, keys, text = Deployment(nodes, database), tmp_path / "storage.key", "card-4111-1111-1111-1111"
    pods.flags += ("--actors", "tests.stores.accounts:system")
    await pods.scale(3)
    await set_card(pods.running[0], text, write="all")
    assert text.encode().hex() in database.contents()
    await run("keys", "generate", "--storage", keys)
    pods.flags += ("--storage-key-file", str(keys))
    await pods.roll_out()
    await pods.scale(1)
    new, old = (await run("keys", "rotate", "--storage", keys))["keys"]
    await status_when(pods.running[0], lambda now: now.storage.keys == (new,) and not now.storage.unheld)
    assert text.encode().hex() not in database.contents()
    assert old not in str(database.sql("SELECT encryption FROM crdtmesh_stores"))
    await run("keys", "rotate", "remove", "--storage", keys, "--force")
    await pods.scale(2)
    assert text == await card(pods.running[1], read="all")


async def test_store_of_a_killed_voter_stays_until_the_voter_is_removed(database, nodes):
    pods = Deployment(nodes, database)
    await pods.scale(3)
    killed = pods.running.pop()
    await set_card(killed, "last", write="all")
    await killed.kill()
    shown = await status_when(pods.running[0], lambda now: now.storage.unheld)
    assert [(killed.name, True)] == [(store.node, store.is_voter) for store in shown.storage.unheld]
    await run("members", "remove", killed.name, "--force", "--endpoint", pods.running[0].grpc)
    await pods.await_no_spare_store()


async def test_peers_take_over_the_actors_of_a_node_without_its_database_until_it_resumes(postgresql, nodes, tmp_path):
    url, password = postgresql.url, tmp_path / "password"
    password.write_text(url.password)
    flags = (*store_flags(url), "--actors", "tests.stores.accounts:system")
    a = await nodes.start("a", *flags)
    b = await nodes.start("b", *flags, join=[a])
    c = await nodes.start("c", *flags, "--store-password-file", str(password), join=[a])
    await voters_are(3, [a, b, c])

    async def add_to_all(node):
        async with Client(node.grpc, timeout=30) as client:
            calls = (client.invoke("shop", f"a{number}", "add", 1, parent="account") for number in range(30))
            return set(await asyncio.gather(*calls))

    assert {1} == await add_to_all(a)
    password.write_text("stale")
    postgresql.sql(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{url.user}'")
    for node in (a, b):
        await status_when(node, lambda now: any("their database: 'c'" in warning for warning in now.warnings))
    assert {2} == await add_to_all(a)
    password.write_text(url.password)
    for node in (a, b, c):
        await status_when(node, lambda now: now.state == "ready" and not now.warnings)
    assert {3} == await add_to_all(c)


def test_store_switches_to_a_galera_member_that_is_still_applying_commits(tmp_path):
    with galera() as (first, second), contextlib.closing(Stand(tmp_path, first)) as stand:
        url, rows = with_hosts(stand.url, first, second), [LogRecord(b"%d" % number) for number in range(500)]
        first.sql(f"GRANT RELOAD ON *.* TO {url.user}")
        opened = stand.open(url=url)
        second.sql("SELECT 1 FROM crdtmesh_stores", url=url)  # waits until the member knows the user
        with contextlib.closing(connect(with_hosts(url, second), url.password)) as backup:
            backup.execute("FLUSH TABLES WITH READ LOCK")
            assert {None} == {opened.write(row) for row in rows}
            first.sql("SET GLOBAL read_only = ON")
            opened.send(LogRecord(b"last"))
            wait_until(lambda: opened.store.silent_s > 1)
        assert None is opened.completions.get(timeout=60)
        opened.store.close()
        assert [*rows, LogRecord(b"last")] == stand.open(url=url).records
