"""Rows wait for the upgrade gate, because the previous release cannot decode them."""

import pytest

from crdtmesh.crdts import Operation
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from crdtmesh.runtime.upgrade import UpgradeGate
from tests.unit.crdtmesh.replication.mesh import connected


def test_row_is_refused_beside_an_older_member_and_then_latches_the_gate():
    mesh, key = connected("a"), EntryKey("farm", "trees\x1ft7", "Row")
    gate = UpgradeGate(lambda _: None, lambda: None)
    mesh["a"].replica.use_gate(gate)
    update = Update(key, [Operation("insert", ({"id": "t7"},))])

    gate.older = ["b"]
    with pytest.raises(LimitExceeded, match="a table needs this version on all nodes: upgrade 'b'"):
        mesh["a"].replica.apply(update, wall_ms=mesh.wall_ms)
    gate.older = []
    mesh["a"].replica.apply(update, wall_ms=mesh.wall_ms)

    assert {"id": "t7"} == mesh.value("a", key)
    assert gate.is_latched
