"""A plain effect waits for a peer's restarting host, within limits."""

import pytest

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import Mesh
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, definition

FRONT, BACK = ActorAddress(SYSTEM, "front"), ActorAddress(SYSTEM, "back")


@pytest.mark.parametrize(("before_s", "after_s", "arrived"), [(1, 5, 4), (20, 20, 4), (1, 35, 0), (35, 1, 0)])
def test_effects_wait_for_30_seconds_in_order_and_up_to_one_way_max(before_s, after_s, arrived):
    mesh = Mesh("shop", "ab", one_way_max=4)
    front, back = mesh["a"].connect(definition(FRONT)), mesh["b"].connect(definition(BACK))

    def wait(seconds):
        mesh.announce()
        for _ in range(2 * seconds):
            mesh.step()

    wait(1)
    mesh["b"].lose(back)
    wait(before_s)
    for number in range(6):
        mesh["a"].call(FRONT, "echo")
        (turn,) = front.take()
        effect = Invocation(BACK, "echo", TYPE_URL, bytes([number]), True, None, {}, 0, ())
        front.answer([(turn.number, TYPE_URL, b"", TurnEffects(workflow=Workflow([effect], None, None)))], [])
    wait(after_s)
    back = mesh["b"].connect(definition(BACK))
    wait(5)

    numbers = []
    while turns := back.take():
        numbers += [turn.payload[0] for turn in turns]
        back.answer([(turn.number, TYPE_URL, b"", TurnEffects()) for turn in turns], [])
    assert list(range(arrived)) == numbers
