"""The records of finished tasks are indexed and swept in slices. `tests/kinds` tests their rules."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.tasks import finished_tasks
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.state.ancestry import TIME_BYTES, Ancestry
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import keeping
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, definition


@pytest.mark.stand_in
def test_many_records_are_indexed_before_a_task_starts_and_never_all_at_once(monkeypatch):
    monkeypatch.setattr(finished_tasks, "SLICE", 2)
    node = keeping()
    host, finished = node.connect(definition(ECHO)), node.runtime.finished_tasks
    node.call(ECHO, "echo", extra=CallExtra({}, None, scheduled_ms=node.wall_ms + 1))
    for number in range(20):
        pin = bytes([number]) * 8
        batch = bytes(TIME_BYTES) + Ancestry(pin, pin, 1).encoded()
        key = EntryKey(SYSTEM, f"0\0finished\0{number} a", "ORSet")
        node.replica.update(key, [Operation("add", (batch,))], ticket=None, wall_ms=node.wall_ms)
    node.flush()

    assert len(finished) < 20
    while len(finished) < 20:
        assert [] == host.take()
        node.advance(1)
    node.advance(1)
    assert 1 == len(host.take())

    finished.tick(now_ns=node.now_ns)
    assert 18 == len(finished)
