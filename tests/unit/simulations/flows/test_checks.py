"""Each checker of workflows and topics reports a violation if, and only if, its guarantee is broken."""

from typing import Any

import pytest

from crdtmesh.runtime.messaging.workflow_runner import HOPS_MAX
from simulations.clients.history import History, Outcome
from simulations.flows.actors import CLERK, PAGE, RUNNER, piped
from simulations.flows.checks import Finals, check_flows
from simulations.flows.history import Errand, FlowHistory, Heard, Part, Step, Subscription, Way

KEPT: Finals = {"n1": (0,), "n2": (0,)}


def errand(**fields: Any) -> Errand:
    known = {"number": 0, "node": "n1", "actor": CLERK, "invoked_ns": 0, "completed_ns": 50, "outcome": Outcome.OK}
    return Errand(**{**known, "answer": piped(0), **fields})


def step(part: Part, at_ns: int, *, index: int = 0, node: str = "n2", actor: str = RUNNER.name) -> Step:
    return Step(errand=0, actor=actor, part=part, index=index, node=node, at_ns=at_ns)


BEGUN = step(Part.BEGIN, 1, node="n1", actor=CLERK.name)


def broken(book: FlowHistory, finals: Finals = KEPT, history: History | None = None) -> set[str]:
    failures = check_flows(book, history or History(ended_ns=100), finals)
    return {failure.partition(":")[0] for failure in failures}


def test_successful_workflow_breaks_no_guarantee() -> None:
    steps = [BEGUN, step(Part.EFFECT, 2), step(Part.EFFECT, 3, index=1), step(Part.HEAR, 4), step(Part.FINISH, 5)]
    book = FlowHistory([errand(way=Way.FORWARD, answer=[0], is_told=True, effects=2)], steps)
    assert set() == broken(book)


@pytest.mark.parametrize(
    "parts",
    [[(Part.HEAR, 0), (Part.EFFECT, 0)], [(Part.EFFECT, 1), (Part.EFFECT, 0)], [(Part.FINISH, 0), (Part.HEAR, 0)]],
)
def test_wrong_order_is_detected(parts: list[tuple[Part, int]]) -> None:
    steps = [BEGUN, *(step(part, 2 + at, index=index) for at, (part, index) in enumerate(parts))]
    assert {"in_order"} == broken(FlowHistory([errand()], steps))


def test_order_is_not_asked_of_an_actor_that_moved() -> None:
    steps = [BEGUN, step(Part.HEAR, 2, node="n1"), step(Part.EFFECT, 3, node="n2")]
    assert set() == broken(FlowHistory([errand()], steps))


def test_duplicate_message_and_endless_cycle_are_detected() -> None:
    assert {"done_once"} == broken(FlowHistory([errand()], [BEGUN, *[step(Part.RECEIVE, 2, actor=PAGE.name)] * 2]))
    lost = errand(way=Way.RING, outcome=Outcome.UNKNOWN)
    assert set() == broken(FlowHistory([lost], [BEGUN, *[step(Part.AGAIN, 2)] * HOPS_MAX]))
    assert {"done_once"} == broken(FlowHistory([lost], [BEGUN, *[step(Part.AGAIN, 2)] * (HOPS_MAX + 1)]))


def test_what_a_failed_turn_asked_for_is_not_done() -> None:
    failed = errand(fails=True, is_kept=False, outcome=Outcome.FAILED)
    assert set() == broken(FlowHistory([failed], [BEGUN]), {})
    assert {"only_of_what_happened"} == broken(FlowHistory([failed], [BEGUN, step(Part.EFFECT, 2)]), {})


def test_not_applied_is_wrong_if_the_first_turn_took_effect() -> None:
    refused = errand(outcome=Outcome.FAILED)
    assert {"only_of_what_happened"} == broken(FlowHistory([refused], [BEGUN]))
    assert set() == broken(FlowHistory([errand(outcome=Outcome.UNKNOWN)], [BEGUN]))


def test_an_effect_of_a_turn_that_is_forgotten_is_seen_unless_the_disk_is_lost() -> None:
    book = FlowHistory([errand()], [BEGUN, step(Part.EFFECT, 2)])
    assert {"behind_the_commit"} == broken(book, {"n1": ()})
    assert set() == broken(book, {"n1": ()}, History(ended_ns=100, wipes=[("n1", 10)]))


def test_the_answer_is_that_of_the_last_actor() -> None:
    assert {"answered_by_the_last"} == broken(FlowHistory([errand(way=Way.PIPE)], [BEGUN]))
    assert {"answered_by_the_last"} == broken(FlowHistory([errand(way=Way.PIPE, answer=[0])], [BEGUN]))
    assert {"answered_by_the_last"} == broken(FlowHistory([errand(way=Way.RING)], [BEGUN]))


def listening(*heard: Heard, node: str = "n1", opened_ns: int = 0) -> Subscription:
    return Subscription(ear=0, node=node, opened_ns=opened_ns, heard=list(heard))


def test_client_receives_the_broadcasts_at_its_node() -> None:
    told, message = errand(is_told=True), Heard(0, CLERK.name, 0)
    assert set() == broken(FlowHistory([told], [BEGUN], [listening(message)]))
    assert {"heard_at_home"} == broken(FlowHistory([told], [BEGUN], [listening()]))
    assert set() == broken(FlowHistory([told], [BEGUN], [listening(opened_ns=2), listening(node="n2")]))


def test_client_receives_no_duplicate_or_invented_message() -> None:
    message = Heard(0, CLERK.name, 0)
    assert {"heard_as_sent"} == broken(FlowHistory([errand(is_told=True)], [BEGUN], [listening(message, message)]))
    assert {"heard_as_sent"} == broken(FlowHistory([errand()], [BEGUN], [listening(message)]))
