"""How many passivated actors load their state for due tasks at once."""

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.tasks.load_window import LOADS_MAX
from tests.unit.crdtmesh.runtime.durable.delivery.stand_ins_helpers import two_voters
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, definition, run


def test_due_calls_wait_for_earlier_loads_but_not_for_handlers_and_hold_up_no_stateless_actor():
    a, b = two_voters()
    host = a.connect(definition(ActorAddress(SYSTEM, "cart"), kind=Kind.UNNAMED, is_stateful=True), definition(ECHO))
    a.call(ECHO, "echo", extra=later(a, 1))  # makes this node the owner of the actor's queue
    run(3_000, a, b)
    host.run_all()
    carts = [ActorAddress(SYSTEM, f"cart-{number}", "cart") for number in range(LOADS_MAX + 2)]
    for actor in [*carts, ECHO]:
        a.call(actor, "echo", extra=later(a, 10))

    a.advance(10)  # the other voter has not responded yet
    assert [ECHO] == [turn.actor for turn in host.take()]
    assert LOADS_MAX + 1 == a.runtime.reports.active

    run(500, a, b)
    assert set(carts) == {turn.actor for turn in host.take()}
