"""The guarantees for actors that are stopped while they are being called."""

from dataclasses import replace

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.checks.stops import check_fault_free, stops_answered
from simulations.clients.history import Call, History, Outcome, Route, StopRecord

CALL = Call(
    number=0,
    client=0,
    node="n1",
    key=EntryKey("shop", "cart", "ORSet"),
    operations=(),
    is_update=True,
    route=Route.ACTOR,
    invoked_ns=1,
    completed_ns=SECOND_NS,
    outcome=Outcome.OK,
)


def test_a_stop_waits_for_the_calls_before_it() -> None:
    stop = StopRecord(node="n1", actor="cart", invoked_ns=2, completed_ns=SECOND_NS, outcome=Outcome.OK)
    assert [] == check_fault_free(History(calls=[CALL], stops=[stop]))
    early = replace(stop, completed_ns=3)
    assert 1 == len(check_fault_free(History(calls=[CALL], stops=[early])))
    assert [] == check_fault_free(History(calls=[replace(CALL, invoked_ns=3)], stops=[early]))


def test_call_overtaken_by_later_calls_is_reported_as_lost() -> None:
    late = replace(CALL, outcome=Outcome.FAILED, reason="TIMEOUT: too late")
    later = replace(CALL, number=1, invoked_ns=5, completed_ns=9)
    assert 1 == len(check_fault_free(History(calls=[late, later])))
    assert [] == check_fault_free(History(calls=[late, replace(later, completed_ns=2 * SECOND_NS)]))


def test_a_stop_is_answered_unless_its_node_is_gone() -> None:
    stop = StopRecord(node="n1", actor="cart", invoked_ns=5)
    assert 1 == len(stops_answered(History(stops=[stop], runs={"n1": [(0, None)]}), ()))
    assert [] == stops_answered(History(stops=[stop], runs={"n1": [(0, 7), (8, None)]}), ())
