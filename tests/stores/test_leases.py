"""Fencing and claims in a database."""

import dataclasses
from concurrent.futures import ThreadPoolExecutor

import pytest

from crdtmesh.persistence.base import LogRecord, StateRecord
from crdtmesh.persistence.errors import StoreInUse
from tests.stores.stand import PATIENT, QUICK, wait_until

FROZEN = dataclasses.replace(QUICK, renewal_s=600)
"""A holder that never renews its lease."""


def test_nodes_that_start_at_once_on_an_empty_database_get_a_store_each(database):
    owners = [{"node": "a"}, {"node": "A"}, {"node": "b"}, {"node": "a", "cluster": "ships"}]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda owner: database.filled(LogRecord(str(owner).encode()), **owner), owners))
    for owner in owners:
        assert [LogRecord(str(owner).encode())] == database.open(**owner).records


@pytest.mark.parametrize("record", [LogRecord(b"stale"), StateRecord(b"k", b"stale")])
def test_frozen_predecessor_cannot_write(database, record):
    first = database.open(times=FROZEN)
    first.write(LogRecord(b"first"))
    second = database.open(times=QUICK)
    assert "another process has taken the store of node 'a'" in first.write(record)
    assert first.store.is_lost
    first.store.close()
    assert None is second.write(LogRecord(b"second"))
    second.store.close()
    assert [LogRecord(b"first"), LogRecord(b"second")] == database.open().records


def test_holder_keeps_its_store_although_its_lease_looks_expired_after_a_database_restart(database):
    holder = database.open(pool="shop")
    database.sql("UPDATE crdtmesh_stores SET renewed_ms = 0")
    database.server.kill()
    wait_until(lambda: holder.store.outage)
    database.server.start()
    assert database.open(node="pod-2", pool="shop").meta.is_fresh
    with pytest.raises(StoreInUse, match="in use by another process"):
        database.open()
    assert None is holder.write(LogRecord(b"1"))


def test_claim_waits_for_the_lease_of_a_dead_voter_instead_of_taking_a_store_whose_node_has_left(database):
    dead = database.open(node="pod-1", pool="shop")
    dead.write(LogRecord(b"voter"))
    database.filled(LogRecord(b"left"), node="pod-2", pool="shop")
    dead.store.close()
    database.sql("UPDATE crdtmesh_stores SET holder = 'killed', has_left = FALSE WHERE node = 'pod-1'")
    claimed = [
        database.open(node=f"pod-{number}", pool="shop", times=PATIENT if number > 3 else QUICK) for number in (3, 4, 5)
    ]
    assert ["pod-1", "pod-2", "pod-5"] == [each.meta.node for each in claimed]
    assert [[LogRecord(b"voter")], [LogRecord(b"left")], []] == [each.records for each in claimed]


def test_pods_that_claim_at_once_take_different_stores(database):
    for opened in [database.open(node=name, pool="shop") for name in "abc"]:
        opened.store.close()
    with ThreadPoolExecutor(4) as pool:
        claimed = list(pool.map(lambda number: database.open(node=f"pod-{number}", pool="shop").meta, range(4)))
    assert ["a", "b", "c"] == sorted(meta.node for meta in claimed if not meta.is_fresh)


def test_claim_leaves_alone_stores_of_stable_names_and_of_other_pools(database):
    database.filled(LogRecord(b"stable"), node="pod")
    database.filled(LogRecord(b"other"), node="other", pool="billing")
    meta = database.open(node="pod", pool="shop").meta
    assert (True, True) == (meta.is_fresh, meta.node.startswith("pod-"))
