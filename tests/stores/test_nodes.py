"""A real node on each store, as its operator sees it."""

import asyncio
import base64
import json
import re
import shlex
import signal

import aiohttp
import pytest

from crdtmesh.errors import StartError
from crdtmesh.sdk import CallTimeout, Client
from tests.e2e.cli import crdtmesh
from tests.e2e.watch import status
from tests.stores.nodes import card, kill_and_wipe, run, set_card, status_when, store_flags
from tests.stores.servers import PASSWORD

TEXT = "card-4111-1111-1111-1111"


def readable_in(folder):
    return [path.name for path in folder.rglob("*") if path.is_file() and TEXT.encode() in path.read_bytes()]


@pytest.mark.long
async def test_no_text_is_readable_after_encrypting_a_rotation_a_kill_and_a_backup(stand, nodes, tmp_path):
    keys, store = tmp_path / "storage.key", store_flags(stand.url)
    node = await nodes.start("data", *store)
    await set_card(node, TEXT)
    await node.stop()
    assert TEXT.encode().hex() in stand.contents() if stand.url else readable_in(tmp_path)
    [old] = (await run("keys", "generate", "--storage", keys))["keys"]
    node.arguments += ("--storage-key-file", str(keys))
    await node.start()
    await status_when(node, lambda now: now.storage.keys == (old,))
    settings = (*nodes.flags("data"), *store, "--storage-key-file", keys)
    assert old == (await run("backup", tmp_path / "old.backup", *settings))["key"]
    new, kept = (await run("keys", "rotate", "--storage", keys))["keys"]
    await status_when(node, lambda now: now.storage.keys == (new,))
    await set_card(node, f"{TEXT}!")
    await node.kill()
    assert (old, []) == (kept, readable_in(tmp_path))
    assert stand.url is None or TEXT.encode().hex() not in stand.contents()
    await node.start()
    assert f"{TEXT}!" == await card(node)
    # The old backup opens with the old key, for a node of another name.
    assert new == (await run("restore", tmp_path / "old.backup", *nodes.flags("b"), *settings[6:]))["key"]
    assert TEXT == await card(await nodes.start("b", *store, "--storage-key-file", str(keys)))


async def test_calls_wait_during_an_outage_whose_cause_status_and_health_name(database, nodes):
    node = await nodes.start("a", "--store", database.url.text(), CRDTMESH_STORE_PASSWORD=PASSWORD)
    await set_card(node, "before")
    database.server.kill()
    try:
        down = await status_when(node, lambda now: now.state == "store_unreachable")
        async with aiohttp.ClientSession() as http, http.get(f"http://{node.http}/health/readiness") as health:
            assert (503, "the database does not answer") == (health.status, (await health.json())["reason"])
        with pytest.raises(CallTimeout) as late:
            await set_card(node, "late", timeout=0.3)
        waiting = asyncio.create_task(set_card(node, "during", timeout=60))
    finally:
        await asyncio.to_thread(database.server.start)
    await waiting
    assert "unknown" == late.value.outcome
    assert [True] == [str(database.url) in warning and "refused" in warning for warning in down.warnings]
    assert () == (await status_when(node, lambda now: now.state == "ready")).warnings
    await kill_and_wipe(node)
    await node.start()
    assert "during" == await card(node)


@pytest.mark.long
async def test_node_stops_during_an_outage_and_says_that_writes_were_not_stored(servers, nodes):
    server = servers("postgresql")
    node = await nodes.start("a", *store_flags(server.new_database()), "--store-claim", "--drain-timeout-s", "0")
    await set_card(node, "before")
    server.signal(signal.SIGSTOP)
    try:
        with pytest.raises(CallTimeout):
            await set_card(node, "late", timeout=0.3)
        assert 1 == await node.stop()
    finally:
        server.signal(signal.SIGCONT)
    assert "the database does not answer" in node.log_tail()


async def test_second_process_is_refused_and_a_frozen_predecessor_stops_when_it_wakes(database, nodes, tmp_path):
    first = await nodes.start("a", *store_flags(database.url))
    second = (*store_flags(database.url), "--data-dir", str(tmp_path / "other"))
    with pytest.raises(StartError, match="in use by another process"):
        await nodes.start("a", *second)
    first.signal(signal.SIGSTOP)
    await set_card(successor := await nodes.start("a", *second), "successor")
    first.signal(signal.SIGCONT)
    assert 0 != await first.ended()
    assert "another process has taken the store" in first.log_tail()
    assert "successor" == await card(successor)


async def test_spawns_variables_select_the_database_and_the_key_for_pods_with_random_names(database, nodes):
    url = database.url
    given = {"TYPE": url.kind.removesuffix("ql"), "HOST": url.host, "PORT": str(url.port), "NAME": url.database}
    given |= {"USERNAME": url.user, "SECRET": PASSWORD, "SSL": "true"}
    variables = {f"PROXY_DATABASE_{name}": value for name, value in given.items()}
    variables["SPAWN_STATESTORE_KEY"] = base64.b64encode(bytes(range(32))).decode()
    first = await nodes.start("pod-x7k2", "--store-claim", **variables)
    await set_card(first, TEXT)
    assert 0 == await first.stop()
    second = await nodes.start("pod-9qw4", "--store-claim", **variables)
    shown = await status(second)
    assert ("pod-x7k2", str(url), 1, TEXT) == (
        shown.name,
        shown.storage.store,
        len(shown.storage.keys),
        await card(second),
    )
    assert TEXT.encode().hex() not in database.contents()
    assert "s3cr3t" not in f"{shown}{first.log_tail(99)}{second.log_tail(99)}"


async def test_spawns_variables_name_a_ca_and_a_node_warns_if_it_cannot_verify(database, nodes):
    url = database.url
    given = {"TYPE": url.kind.removesuffix("ql"), "HOST": "localhost", "PORT": str(url.port), "NAME": url.database}
    given |= {"USERNAME": url.user, "SECRET": PASSWORD, "SSL_VERIFY": "true"}
    variables = {f"PROXY_DATABASE_{name}": value for name, value in given.items()}
    with pytest.raises(StartError, match="certificate"):
        await nodes.start("a", **variables)
    unverified = await nodes.start("a", **variables, PROXY_DATABASE_SSL="false")
    assert any("SSL_VERIFY is ignored" in warning for warning in (await status(unverified)).warnings)
    assert 0 == await unverified.stop()

    variables |= {"PROXY_DATABASE_SSL": "true", "PROXY_DATABASE_SSL_CA": str(database.server.certificate)}
    verified = await nodes.start("a", **variables)
    assert not any("SSL_VERIFY" in warning for warning in (await status(verified)).warnings)


async def test_node_moves_between_all_stores_with_the_rights_of_its_earlier_runs(servers, nodes, tmp_path):
    postgresql, mariadb = (servers(kind).new_database() for kind in ("postgresql", "mariadb"))
    node = await nodes.start("a")
    async with Client(node.grpc) as client:
        await client.counter("shop", "stock", kind="BoundedCounter").increment(10)
    await node.kill()

    async def sell():
        await node.start()
        async with Client(node.grpc) as client:
            await client.counter("shop", "stock", kind="BoundedCounter").decrement(1)
            found = await client.counter("shop", "stock", kind="BoundedCounter").get(), await client.status()
        await node.stop()
        return found

    await sell()
    node.arguments = ("--discovery", "none", *store_flags(postgresql))
    with pytest.raises(StartError, match="already holds a SQLite store") as refused:
        await node.start()
    for command in re.findall(r'of this node: ([^"\n]*)', str(refused.value))[-1].split(" && "):
        words = [tmp_path / word if word == "move.backup" else word for word in shlex.split(command)[1:]]
        (tmp_path / "password").write_text(f"{PASSWORD}\r\n")
        await run(*words, "--store-password-file", tmp_path / "password")
    stock, shown = await sell()
    assert (8, str(postgresql), ()) == (stock, shown.storage.store, shown.warnings)
    for source, target, left in ((postgresql, mariadb, 7), (mariadb, None, 6)):
        file = tmp_path / f"{left}.backup"
        await run("backup", file, *nodes.flags("a"), *store_flags(source))
        await run("restore", file, *nodes.flags("a"), *store_flags(target))
        node.arguments = ("--discovery", "none", *store_flags(target))
        stock, shown = await sell()
        assert (left, str(target or tmp_path / "a" / "state.sqlite3")) == (stock, shown.storage.store)
    again = ("restore", str(file), *nodes.flags("a"), *store_flags(mariadb), "--data-dir", str(tmp_path / "new"))
    assert "use --replace" in json.dumps((await crdtmesh(*again, "--format", "json")).error())
    assert str(mariadb) == (await run(*again, "--replace"))["store"]
