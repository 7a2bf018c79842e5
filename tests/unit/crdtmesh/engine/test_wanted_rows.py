"""A large shard transfer announces a new entry only if a watch, a hook or the runtime wants it."""

import random

import pytest

from crdtmesh.engine.engine import Engine
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.replication.watch.subscription import Selection
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from tests.unit.crdtmesh.replication.mesh import after_load


def watch(engine, selection):
    engine.watches.open(selection, interval_ns=0, token="")


INTERESTS = {
    "nobody": (lambda _: None, set()),
    "watch of a key": (lambda engine: watch(engine, Selection(system="shop", key="milk")), {b"milk"}),
    "watch of the system": (lambda engine: watch(engine, Selection(system="shop")), {b"milk", b"eggs"}),
    "watch of another system": (lambda engine: watch(engine, Selection(system="depot")), set()),
    "callback": (lambda engine: engine.watches.callbacks.update({EntryKey("shop", "eggs", "ORSet"): list}), {b"eggs"}),
    "hook": (lambda engine: engine.hooks.row_types.add("ORSet"), {b"milk", b"eggs"}),
}


@pytest.mark.parametrize("interest", INTERESTS)
async def test_engine_selects_the_transferred_rows_that_somebody_wants(interest):
    replica = after_load(
        Replica(ReplicationOptions(), node="a", replica_id=bytes(16), rng=random.Random(1), now_ns=0, wall_ms=1_000)
    )
    runtime = Runtime(
        RuntimeOptions(), placement=Placement("a", b"key"), replica=replica, encode_state=lambda *_: b"", now_ns=0
    )
    runtime.upgrade.latch()
    engine = Engine(replica, runtime, write=lambda *_: None, send=lambda *_: True)
    declare, expected = INTERESTS[interest]
    declare(engine)
    assert expected == replica._event_writer.wanted_rows(PackedBatch("shop", "ORSet", {b"milk": b"", b"eggs": b""}))
    engine.close()
