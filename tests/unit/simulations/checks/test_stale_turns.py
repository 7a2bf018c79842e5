"""How long after a write a turn of an older activation may still begin without it."""

from types import SimpleNamespace

import pytest

from crdtmesh.runtime.address import ActorAddress
from simulations.actors.checks import later_turns_see_writes
from simulations.actors.history import ActorCall, TurnRun
from simulations.clients.history import History, Outcome

SECOND_NS = 1_000_000_000


def acknowledged(number, node, *, delay_ms, completed_ns):
    call = SimpleNamespace(**dict.fromkeys(ActorCall.__annotations__, 0))
    vars(call).update(number=number, node=node, actor=ActorAddress("shop", "cart", ""), outcome=Outcome.OK)
    vars(call).update(delay_ms=delay_ms, completed_ns=completed_ns)
    return call


@pytest.mark.parametrize(("delay_ms", "after_s", "violations"), [(0, 1, 1), (5_000, 1, 0), (5_000, 3, 1)])
def test_only_a_call_that_returns_its_result_has_the_short_window(delay_ms, after_s, violations):
    began_ns = (10 + after_s) * SECOND_NS
    calls = [
        acknowledged(0, "n3", delay_ms=0, completed_ns=10 * SECOND_NS),
        acknowledged(1, "n1", delay_ms=delay_ms, completed_ns=SECOND_NS if delay_ms else began_ns + 1),
    ]
    runs = [
        TurnRun(call_number=0, name="cart", node="n3", began_ns=9 * SECOND_NS, wall_ms=0, seen=frozenset()),
        TurnRun(call_number=1, name="cart", node="n1", began_ns=began_ns, wall_ms=0, seen=frozenset()),
    ]
    actors = SimpleNamespace(
        calls=calls, runs=runs, runs_of=lambda: {run.call_number: [run] for run in runs}, activated_ns=lambda _: 0
    )

    assert violations == len(later_turns_see_writes(actors, History(), {}))
