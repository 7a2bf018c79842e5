"""`State.Watch` reports a Yjs document only if its value has changed, whatever happened to its stored updates."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.state.watch import _batch_to_proto
from crdtmesh.replication.outputs import EntryKey
from tests.unit.crdtmesh.replication.mesh import Mesh
from tests.unit.crdtmesh.replication.watchers import Desk, Reader

KEY = EntryKey("shop", "letter", "YDocument")
CLEAR = Operation("clear")


def typed(client, clock=0):
    return Operation("merge", (b"\x01\x01" + bytes([client, clock]) + b"\x04\x01\x01t\x02hi\x00",))


def watched(desk):
    watch = desk.open()
    desk.read_all(watch, Reader())
    return watch


def sent(desk, watch):
    """Returns the number of changes that the watch's next batch has on the wire."""
    desk.sync()
    (batch,) = watch.queue
    desk.watches.advance(watch)
    return len(_batch_to_proto(batch.resolved(), "").changes)


def exchange(desk, one, other):
    """Links two nodes until they have converged."""
    desk.mesh.connect(one, other)
    for _ in range(5):
        desk.advance_ms(1_000)
        for node in desk.mesh.nodes.values():
            node.replica.tick(now_ns=desk.mesh.now_ns, wall_ms=desk.mesh.wall_ms)
        desk.mesh.drain()
    desk.mesh.disconnect(one, other)


def test_removal_of_an_update_whose_content_is_also_in_another_update_is_no_change():
    desk = Desk(mesh=Mesh("abc"))
    for name in "ab":
        desk.mesh.update(name, KEY, typed(1))
    exchange(desk, "b", "c")
    exchange(desk, "a", "b")
    watch = watched(desk)
    desk.mesh.update("c", KEY, CLEAR)  # c has seen only the update of b
    exchange(desk, "a", "c")
    assert 1 == len(desk.node.replica.read(KEY).store.live)
    assert 0 == sent(desk, watch)


@pytest.mark.parametrize(
    "operations",
    [[CLEAR, typed(1)], [typed(2), CLEAR, typed(1)], [typed(2, clock=5)]],
    ids=["restored", "edited and restored", "missing dependency"],
)
def test_updates_that_leave_the_value_as_it_was_are_no_change(operations):
    desk = Desk()
    desk.update(KEY, typed(1))
    watch = watched(desk)
    for operation in operations:
        desk.update(KEY, operation)
    assert 0 == sent(desk, watch)
    desk.update(KEY, typed(3))
    assert 1 == sent(desk, watch)
