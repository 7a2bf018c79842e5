"""A turn's durable work starts only after the turn is on disk."""

import pytest

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.common.levels import LOCAL
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel
from crdtmesh.runtime.workflow import Broadcast, Route, RouteKind
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import answer, effect, one, workflow
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, TYPE_URL, Node, definition

TILL = ActorAddress(SYSTEM, "till")
SOURCES = {
    "crdt": definition(TILL, "PNCounter"),
    "local writer": definition(TILL, is_stateful=True, write_level=LOCAL),
    "single writer": definition(TILL, is_stateful=True),
    "stateless": definition(TILL),
}
WORK = {
    "call": lambda now_ms: workflow(effects=(effect(ECHO, b"work", scheduled_ms=now_ms),)),
    "job": lambda now_ms: workflow(effects=(effect(ECHO, b"work", scheduled_ms=now_ms, metadata={JOB_METADATA: "j"}),)),
    "message": lambda now_ms: workflow(broadcast=Broadcast("sales", "", TYPE_URL, b"work", is_durable=True)),
}


def request_on_a_slow_disk(source, work, route=None):
    node = Node()
    node.enlist("a")
    host = node.connect(SOURCES[source], definition(ECHO, channels=(Channel("sales", "echo"),)))
    node.advance(1_000)
    # The first task makes the node the owner of the target's queue, which would itself wait for the disk.
    node.call(ECHO, "echo", extra=later(node, 0))
    node.advance(100)
    answer(host, one(host))
    node.advance(1_000)
    node.call(TILL, "echo")
    turn = one(host)
    node.is_disk_held = True
    answer(host, turn, b"result", after=WORK[work](node.wall_ms)._replace(route=route))
    node.advance(10)
    return node, host


def payloads_after_the_commit(node, host):
    node.is_disk_held = False
    node.sync()
    node.advance(10)
    return [turn.payload for turn in host.take()]


@pytest.mark.parametrize("work", WORK)
@pytest.mark.parametrize("source", SOURCES)
def test_work_starts_only_after_its_turn_is_on_disk(source, work):
    node, host = request_on_a_slow_disk(source, work)
    assert [] == host.take()

    assert [b"work"] == payloads_after_the_commit(node, host)


@pytest.mark.parametrize("work", WORK)
def test_work_does_not_start_if_its_commit_fails(work):
    node, host = request_on_a_slow_disk("crdt", work)
    node.break_disk()
    node.advance(10)

    assert [] == host.take()


def test_route_does_not_overtake_a_durable_call_of_its_turn():
    node, host = request_on_a_slow_disk("crdt", "call", Route(RouteKind.PIPE, ECHO.name, "echo", ()))

    assert [b"work", b"result"] == payloads_after_the_commit(node, host)
