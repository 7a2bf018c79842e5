"""A queue's owner waits for a node that ran the queue without a majority, but only until that node is idle."""

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM
from tests.unit.crdtmesh.runtime.durable.delivery.stand_ins_helpers import two_voters
from tests.unit.crdtmesh.runtime.durable.helpers import answer_all, later
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, definition, link, run, unlink

QUEUE = f"{SYSTEM}\x1f{ECHO.name}"
STAND_INS_OF_B = EntryKey(MESH_SYSTEM, "stand-in\x1fb", "ORSet")


def standing_in():
    """Returns two voters after a partition, and the host of `b`, which still runs a call from the partition."""
    a, b = two_voters()
    host = b.connect(definition(ECHO))
    unlink(a, b)
    b.call(ECHO, "echo", extra=later(b, 1))
    for _ in range(26):
        a.advance(500)
        b.advance(500)
    link(a, b)
    run(2_000, a, b)
    return a, b, host


def test_call_runs_if_a_node_receives_the_stand_in_set_of_its_lost_disk_after_it_has_a_majority():
    a, b = two_voters()
    host = a.connect(definition(ECHO))
    b.connect(definition(ActorAddress(SYSTEM, "other")))  # a host keeps the lease of `b` current
    link(a, b)
    run(2_000, a, b)
    a.update(STAND_INS_OF_B, "add", QUEUE)
    a.call(ECHO, "echo", extra=later(a, 1))
    run(4_000, a, b)
    assert ["echo"] == answer_all(host)


def test_queue_is_handed_back_only_when_its_running_call_has_ended():
    a, b, host = standing_in()
    assert [QUEUE] == list(a.value(STAND_INS_OF_B))
    assert ["echo"] == answer_all(host)
    run(500, a, b)
    assert not a.value(STAND_INS_OF_B)


def test_queue_is_handed_back_later_if_the_first_write_is_refused(monkeypatch):
    a, b, host = standing_in()
    with monkeypatch.context() as patch:
        patch.setattr(b.replica._kernel, "is_identity_lost", True)
        assert ["echo"] == answer_all(host)
    run(2_000, a, b)
    answer_all(host)  # the call's removal was refused too
    run(2_000, a, b)
    assert not a.value(STAND_INS_OF_B)
