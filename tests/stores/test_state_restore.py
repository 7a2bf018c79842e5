"""`crdtmesh state restore` undoes single mistakes on a running node."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk import Client
from tests.e2e.cli import crdtmesh
from tests.stores.nodes import run

ENTRIES = {
    ("customers", "ORSet"): [Operation("add", (number,)) for number in range(4_000)],
    ("paid", "PNCounter"): [Operation("increment", (7,))],
    ("stock", "BoundedCounter"): [Operation("increment", (5,))],
    ("vouchers", "TwoPhaseSet"): [Operation("add", ("new",)), Operation("remove", ("spent",))],
}


@pytest.fixture
async def shop(nodes, tmp_path):
    """Yields a client, and a function that restores from an encrypted backup and returns the action for each key."""
    keys, backup = tmp_path / "storage.key", tmp_path / "night.backup"
    await run("keys", "generate", "--storage", keys)
    node = await nodes.start("a", "--actors", "tests.stores.accounts:system")

    async def restore(*arguments):
        done = await run("state", "restore", backup, *arguments, "--storage-key-file", keys, "--endpoint", node.grpc)
        return {entry["key"]: entry["action"] for entry in done["entries"]}

    async with Client(node.grpc) as client:
        for (key, type_name), operations in ENTRIES.items():
            await client.state.update("shop", key, type_name, operations)
        await client.state.update("shop", "customers", "ORSet", [Operation("add", (-n,)) for n in range(1, 201)])
        await client.state.swap("shop", "seat", "ann", ttl=3_600)
        await client.state.swap("shop", "lock/till", "ann")
        await client.spawn("shop", "ann", parent="account")
        await client.invoke("shop", "ann", "add", 10)
        await run("backup", backup, *nodes.flags("a"), "--storage-key-file", keys)
        yield client, restore


async def test_prefix_restores_deleted_and_changed_entries_once(shop):
    client, restore = shop
    state = client.state
    for key in ("customers", "vouchers", "seat", "lock/till"):
        await state.delete("shop", key)
    await client.counter("shop", "paid").increment(100)
    await client.counter("shop", "later").increment(1)
    await client.counter("shop", "stock", kind="BoundedCounter").decrement(4)
    await client.invoke("shop", "ann", "add", 90)
    expected = dict.fromkeys(("customers", "vouchers", "seat"), "created")
    expected |= dict.fromkeys(("paid", "stock", "account\x1fann"), "changed") | {"lock/till": "skipped"}

    assert expected == await restore("--prefix", "shop/", "--dry-run")
    assert None is await state.get("shop", "customers")
    assert expected == await restore("shop/paid", "--prefix", "shop/")
    assert {"unchanged", "skipped"} == set((await restore("--prefix", "shop/")).values())

    assert 4_200 == len(await client.set("shop", "customers").get())
    assert 7 == await client.counter("shop", "paid").get()
    assert 1 == await client.counter("shop", "later").get()
    assert 5 == await client.counter("shop", "stock", kind="BoundedCounter").get()
    assert 11 == await client.invoke("shop", "ann", "add", 1)
    assert (False, ("new",)) == await state.update("shop", "vouchers", "TwoPhaseSet", Operation("add", ("spent",)))
    assert (await state.get("shop", "seat")).expires_at is not None
    assert "ann" == (await state.compare_and_set("shop", "seat", None, "ben")).value


async def test_chosen_keys_are_restored_alone_and_a_wrong_key_writes_nothing(shop, nodes):
    client, restore = shop
    deleted = await crdtmesh("actors", "delete", "shop/ann", endpoint=nodes.started[0].grpc)
    assert 0 == deleted.code, deleted.err
    await client.counter("shop", "paid").increment(1)

    with pytest.raises(AssertionError, match="no entry under shop/ann"):
        await restore("shop/paid", "shop/ann")
    assert {"paid": "unchanged"} == await restore("shop/paid", "--only-missing")
    assert {"account\x1fann": "created"} == await restore("shop/ann", "--parent", "account")

    assert 8 == await client.counter("shop", "paid").get()
    assert 11 == await client.invoke("shop", "ann", "add", 1)
