"""`crdtmesh state restore` undoes single mistakes on a running node."""

from unittest import mock

import pytest

from crdtmesh.cli.state.restored_entries import Restorer
from crdtmesh.config.settings import NodeConfig
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.node.data.backup_entries import BackupEntries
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

    async def restore(*arguments, endpoint=node.grpc, field="action"):
        done = await run("state", "restore", backup, *arguments, "--storage-key-file", keys, "--endpoint", endpoint)
        return {entry["key"]: entry[field] for entry in done["entries"]}

    async with Client(node.grpc) as client:
        for (key, type_name), operations in ENTRIES.items():
            await client.state.update("shop", key, type_name, operations)
        await client.state.update("shop", "customers", "ORSet", [Operation("add", (-n,)) for n in range(1, 201)])
        await client.state.swap("shop", "seat", "ann", ttl=3_600)
        await client.state.update("shop", "cart", "ORSet", Operation("add", ("milk",)), ttl=3_600)
        await client.state.update("shop", "offer", "LWWRegister", Operation("set", ("tea",)), ttl=3_600)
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
    expected |= dict.fromkeys(("cart", "offer"), "unchanged")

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


async def test_expiry_times_are_restored_even_if_the_values_are_unchanged(shop):
    client, restore = shop
    state = client.state
    saved = {key: (await state.get("shop", key)).expires_at for key in ("paid", "seat", "cart", "offer")}
    await state.update("shop", "paid", "PNCounter", (), ttl=60)
    await state.update("shop", "cart", "ORSet", (), ttl=86_400)
    await state.update("shop", "offer", "LWWRegister", (), ttl=0)
    await state.swap("shop", "seat", "ann", ttl=86_400)

    assert dict.fromkeys(saved, "changed") == await restore(*(f"shop/{key}" for key in saved))

    assert pytest.approx(saved, abs=60) == {key: (await state.get("shop", key)).expires_at for key in saved}


async def test_backup_of_another_cluster_needs_a_flag_and_a_dry_run_counts_the_loss(shop, nodes):
    _, restore = shop
    other = await nodes.start("b", "--cluster", "north")
    at_other = ("shop/customers", "--dry-run")
    async with Client(other.grpc) as client:
        await client.state.update("shop", "customers", "ORSet", [Operation("add", (name,)) for name in (1, "x", "y")])

    with pytest.raises(AssertionError, match=r"connected node is of 'north'.*--other-cluster"):
        await restore(*at_other, endpoint=other.grpc)
    assert {"customers": 2} == await restore(*at_other, "--other-cluster", endpoint=other.grpc, field="lost")


async def test_restored_namesake_is_listed_and_leaves_the_bare_name_to_the_first_instance(nodes, tmp_path):
    backup = tmp_path / "night.backup"
    node = await nodes.start("a", "--actors", "tests.stores.accounts:system")
    async with Client(node.grpc) as client:
        await client.invoke("shop", "42", "add", 10, parent="loan")
        await client.invoke("shop", "42", "add", 20, parent="account")
        await run("backup", backup, *nodes.flags("a"))
        for parent in ("loan", "account"):
            await client.delete("shop", "42", parent=parent)

        await run("state", "restore", backup, "--prefix", "shop/", "--endpoint", node.grpc)

        assert ["account", "loan"] == [each.parent for each in await client.instances("shop")]
        assert 10 == await client.invoke("shop", "42", "add", 0)


async def restore_missing_account(client, folder):
    """Restores in this process, so that a test can act between the steps."""
    saved = BackupEntries(folder / "night.backup", NodeConfig(name="a", storage_key_file=folder / "storage.key"))
    [key] = saved.keys("shop", "account")
    return await Restorer(client, "majority", only_missing=True, is_dry_run=False).restore(saved.read(key))


async def test_second_run_lists_an_instance_of_which_an_interrupted_run_wrote_only_the_state(shop, tmp_path):
    client, restore = shop
    for flags in ((), ("--only-missing",)):
        await client.delete("shop", "ann", parent="account")
        with mock.patch.object(Restorer, "_record", side_effect=InterruptedError), pytest.raises(InterruptedError):
            await restore_missing_account(client, tmp_path)

        await restore("shop/ann", "--parent", "account", *flags)

        assert ["ann"] == [each.name for each in await client.instances("shop")]


async def test_only_missing_leaves_an_instance_that_is_created_between_the_read_and_the_write(shop, tmp_path):
    client, _ = shop
    await client.delete("shop", "ann", parent="account")
    write = Restorer._write

    async def write_after_a_call(*arguments):
        await client.invoke("shop", "ann", "add", 3, parent="account")
        return await write(*arguments)

    with mock.patch.object(Restorer, "_write", write_after_a_call):
        result = await restore_missing_account(client, tmp_path)

    assert "unchanged" == result.action
    assert 3 == await client.invoke("shop", "ann", "add", 0)


async def test_only_missing_does_not_warn_at_a_current_node(shop, nodes, tmp_path):
    client, _ = shop
    backup = (str(tmp_path / "night.backup"), "--storage-key-file", str(tmp_path / "storage.key"))
    for key in ("seat", "paid", "customers", "offer", "vouchers"):
        await client.state.delete("shop", key)

    done = await crdtmesh(
        "state", "restore", *backup, "--prefix=shop/", "--only-missing", endpoint=nodes.started[0].grpc
    )

    assert "" == done.err
    assert "5 created" in done.out
