"""Warnings of the known faults that need a failure of the cluster."""

import pytest

from crdtmesh.runtime.hazards import Hazard, HazardMet
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, TurnEffects
from crdtmesh.runtime.standing.rules import Join
from crdtmesh.runtime.workflow import Broadcast, Workflow
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import SHOP, keeping
from tests.unit.crdtmesh.runtime.mesh import ECHO, TYPE_URL


def hazards(node):
    return [event.hazard for event in node.events if isinstance(event, HazardMet)]


def request(host, workflow):
    (turn,) = host.take()
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects((), None, workflow))], [])


@pytest.mark.parametrize(("timeout_ms", "warnings"), [(ONE_WAY_TIMEOUT_MS, [Hazard.TURN_HELD]), (5_000, [])])
def test_incomplete_node_warns_if_a_held_turn_outlasts_the_default_timeout(timeout_ms, warnings):
    node = keeping()
    node.enlist("b", "c")
    node.runtime.startup.await_state(Join(missing="the source is gone"))
    host = node.connect(*SHOP)
    node.advance(1_000)
    node.call(ECHO, "echo", timeout_ms=timeout_ms)
    request(host, Workflow((), Broadcast("orders", "", TYPE_URL, b"", is_durable=True), None))
    node.advance(1_000)
    assert [] == hazards(node)
    for _ in range(14):
        node.advance(5_000)
    assert warnings == hazards(node)
