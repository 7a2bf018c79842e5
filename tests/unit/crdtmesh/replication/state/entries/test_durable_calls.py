"""Outbox calls stored with a state: one event carries both, and readers see only the state."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import ENTRY_BYTES_MAX
from crdtmesh.replication.state.entries.durable_calls import outbox_call_key
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import STOCK, Mesh, increment

CALL = outbox_call_key(STOCK, "call")


def test_state_and_outbox_calls_of_a_turn_are_one_event() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    update = Update(STOCK, [increment()], companions=[(CALL, [Operation("set", ("ring",))])])
    run = replica.apply(update, wall_ms=mesh.wall_ms).event
    assert run is not None
    assert 2 == run.last - run.first + 1
    assert [CALL] == list(replica.outbox_calls())
    assert [STOCK] == [view.key for view in replica.entries(STOCK.system)]


def test_oversized_outbox_calls_reject_the_whole_event() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    left = [
        (outbox_call_key(STOCK, name), [Operation("set", (bytes(ENTRY_BYTES_MAX // 2),))]) for name in ("one", "two")
    ]
    with pytest.raises(LimitExceeded, match="split it"):
        replica.apply(Update(STOCK, [increment()], companions=left), wall_ms=mesh.wall_ms)
    assert replica.read(STOCK) is None
    assert [] == list(replica.outbox_calls())
