"""Only components with pending work are called before a commit group is closed."""

from __future__ import annotations

from crdtmesh.replication.levels import voters_key
from crdtmesh.replication.options import SECOND_NS
from crdtmesh.replication.task_kinds import BY_VOTER_LISTS, FlushStep
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import voting


def due(mesh: Mesh) -> list[set[FlushStep]]:
    return [node.replica._kernel.due for node in mesh.nodes.values()]


def test_local_update_schedules_only_the_event_writer() -> None:
    mesh = voting("abc")
    assert [set()] * 3 == due(mesh)
    mesh.update("a", STOCK, increment(), ticket="t")
    assert [{FlushStep.EVENT_WRITER}, set(), set()] == due(mesh)
    mesh.drain()
    assert [set()] * 3 == due(mesh)


def test_token_wait_stays_scheduled_until_the_token_is_reached() -> None:
    mesh = voting("ab")
    mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    late = mesh.take_sent("a")
    token = mesh["a"].replica.token(LIST)
    mesh["b"].replica.await_token(token, ticket="t", timeout_ns=SECOND_NS, now_ns=mesh.now_ns)
    for _ in range(2):
        mesh["b"].flush()
        assert {FlushStep.TOKENS} == mesh["b"].replica._kernel.due
    for message in late:
        mesh.deliver("a", message)
    mesh.drain()
    assert ["t"] == mesh["b"].committed
    assert set() == mesh["b"].replica._kernel.due


def test_voter_list_change_schedules_its_dependents_locally_and_at_peers() -> None:
    mesh = voting("ab")
    mesh.update("a", voters_key("_mesh"), add("c"))
    assert {*BY_VOTER_LISTS, FlushStep.EVENT_WRITER} == mesh["a"].replica._kernel.due
    mesh["a"].sync()
    for message in mesh.take_sent("a"):
        mesh.deliver("a", message)
    assert {*BY_VOTER_LISTS, FlushStep.EVENT_WRITER} == mesh["b"].replica._kernel.due
