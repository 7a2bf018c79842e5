"""The life cycle of claimed stores."""

import json
import shlex

import pytest

from crdtmesh.errors import StartError
from crdtmesh.persistence.base import LogRecord
from crdtmesh.persistence.errors import StoreInUse, StoreKeyMissing
from crdtmesh.persistence.sql import unheld
from tests.e2e.cli import crdtmesh
from tests.stores.nodes import Deployment, card, run, set_card, status_when, store_flags
from tests.stores.stand import NEW_KEY, OLD_KEY


def test_store_that_was_claimed_since_it_was_examined_is_not_deleted(database):
    database.filled(LogRecord(b"1"), pool="shop")
    [examined] = unheld.list_stores(database.options()).unheld
    claimed = database.open(node="b", pool="shop")
    with pytest.raises(StoreInUse):
        unheld.delete_named(database.options(), "a")
    claimed.store.close()
    with pytest.raises(StoreInUse):
        unheld.delete_store(database.options(), examined)
    assert [(1,)] == database.sql("SELECT count(*) FROM {log}")
    unheld.delete_named(database.options(), "a")
    assert [(0,)] == database.sql("SELECT count(*) FROM {log}")


def test_store_with_a_missing_key_blocks_a_claim_only_if_its_node_is_a_voter(database):
    database.filled(LogRecord(b"1"), pool="shop", keys=OLD_KEY)
    assert database.open(node="b", pool="shop", keys=NEW_KEY).meta.is_fresh
    database.sql("UPDATE crdtmesh_stores SET has_left = FALSE WHERE node = 'a'")
    with pytest.raises(StoreKeyMissing):
        database.open(node="c", pool="shop", keys=NEW_KEY)


async def test_vanished_store_is_refused_until_the_loss_is_accepted(postgresql, nodes):
    node = await nodes.start("a", *store_flags(postgresql.url))
    await set_card(node, "lost")
    await node.stop()
    postgresql.sql("DROP TABLE crdtmesh_schema, crdtmesh_stores, crdtmesh_files, {state}, {log}")
    with pytest.raises(StartError, match="has no store of node 'a'"):
        await node.start()
    assert "crdtmesh_" not in postgresql.contents()
    await run(*shlex.split(json.loads(node.log_tail(1))["error"].rpartition("run: crdtmesh ")[2]))
    await node.start()
    assert None is await card(node)


async def test_restore_replaces_the_pool_and_its_first_node_has_a_majority(postgresql, nodes, tmp_path):
    pods, backup = Deployment(nodes, postgresql), tmp_path / "night.backup"
    await pods.scale(2)
    await set_card(pods.running[0], "saved", write="all")
    await run("backup", backup, *nodes.flags("job"), *pods.flags)
    await set_card(pods.running[0], "mistake", write="all")
    await pods.scale(0)
    await run("restore", backup, *nodes.flags("job"), *pods.flags, "--replace")
    assert ["job"] == [store["node"] for store in (await run("stores", *nodes.flags("job"), *pods.flags))["stores"]]
    await pods.scale(1)
    assert "saved" == await card(pods.running[0], read="majority")
    await pods.scale(2)
    assert "saved" == await card(pods.running[1], read="all")


async def test_store_with_updates_that_the_mesh_lacks_is_reported_and_stays(postgresql, nodes, tmp_path):
    await run("keys", "generate", "--storage", tmp_path / "key")
    flags = Deployment(nodes, postgresql).flags
    apart = await nodes.start("apart", *flags)
    node = await nodes.start("a", *flags, "--storage-key-file", str(tmp_path / "key"))
    await set_card(apart, "only here")
    await apart.stop()
    shown = await status_when(node, lambda now: "has updates that this node lacks" in str(now.warnings))
    assert [("apart", ("plain",))] == [(store.node, store.keys) for store in shown.storage.unheld]
    assert any("'apart' is not encrypted" in warning for warning in shown.warnings)
    assert "UNHELD STORE" in (await crdtmesh("status", endpoint=node.grpc)).out
    await run("stores", "delete", "apart", "--force", *nodes.flags("job"), *flags)
    await status_when(node, lambda now: not now.storage.unheld and not now.warnings)


@pytest.mark.long
async def test_pool_that_was_scaled_to_zero_resumes_with_one_node_one_store_and_all_rights(postgresql, nodes):
    pods = Deployment(nodes, postgresql)
    await pods.scale(3)
    for pod in pods.running:
        await run("state", "update", "shop/stock", "increment", 1, "--type", "BoundedCounter", "--endpoint", pod.grpc)
    await pods.scale(0)
    await pods.scale(1)
    await pods.await_no_spare_store()
    sale = ("state", "update", "shop/stock", "decrement", 3, "--write", "majority")
    assert 0 == (await run(*sale, "--endpoint", pods.running[0].grpc))["value"]["value"]
