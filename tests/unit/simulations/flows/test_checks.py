"""Each checker of workflows and topics reports a violation if, and only if, its guarantee is broken."""

from typing import Any

import pytest

from crdtmesh.runtime.effects.route_runner import HOPS_MAX
from simulations.clients.history import History, Outcome
from simulations.flows.actors import CLERK, PAGE, RUNNER, piped
from simulations.flows.checks import Finals, check_flows
from simulations.flows.history import Flow, FlowHistory, Part, Received, Step, Subscription, Way

KEPT: Finals = {"n1": (0,), "n2": (0,)}


def flow(**fields: Any) -> Flow:
    known = {"number": 0, "node": "n1", "actor": CLERK, "invoked_ns": 0, "completed_ns": 50, "outcome": Outcome.OK}
    return Flow(**{**known, "answer": piped(0), **fields})


def step(part: Part, at_ns: int, *, index: int = 0, node: str = "n2", actor: str = RUNNER.name) -> Step:
    return Step(flow=0, actor=actor, part=part, index=index, node=node, at_ns=at_ns)


BEGUN = step(Part.BEGIN, 1, node="n1", actor=CLERK.name)


def broken(flow_history: FlowHistory, finals: Finals = KEPT, history: History | None = None) -> set[str]:
    failures = check_flows(flow_history, history or History(ended_ns=100), finals)
    return {failure.partition(":")[0] for failure in failures}


def test_successful_workflow_breaks_no_guarantee() -> None:
    steps = [BEGUN, step(Part.EFFECT, 2), step(Part.EFFECT, 3, index=1), step(Part.HEAR, 4), step(Part.FINISH, 5)]
    flow_history = FlowHistory([flow(way=Way.FORWARD, answer=[0], broadcasts=True, effects=2)], steps)
    assert set() == broken(flow_history)


@pytest.mark.parametrize(
    "parts",
    [[(Part.HEAR, 0), (Part.EFFECT, 0)], [(Part.EFFECT, 1), (Part.EFFECT, 0)], [(Part.FINISH, 0), (Part.HEAR, 0)]],
)
def test_wrong_order_is_detected(parts: list[tuple[Part, int]]) -> None:
    steps = [BEGUN, *(step(part, 2 + at, index=index) for at, (part, index) in enumerate(parts))]
    assert {"in_order"} == broken(FlowHistory([flow()], steps))


def test_order_is_not_asked_of_an_actor_that_moved() -> None:
    steps = [BEGUN, step(Part.HEAR, 2, node="n1"), step(Part.EFFECT, 3, node="n2")]
    assert set() == broken(FlowHistory([flow()], steps))


def test_duplicate_message_and_endless_cycle_are_detected() -> None:
    assert {"done_once"} == broken(FlowHistory([flow()], [BEGUN, *[step(Part.RECEIVE, 2, actor=PAGE.name)] * 2]))
    lost = flow(way=Way.RING, outcome=Outcome.UNKNOWN)
    assert set() == broken(FlowHistory([lost], [BEGUN, *[step(Part.AGAIN, 2)] * HOPS_MAX]))
    assert {"done_once"} == broken(FlowHistory([lost], [BEGUN, *[step(Part.AGAIN, 2)] * (HOPS_MAX + 1)]))


def test_what_a_failed_turn_asked_for_is_not_done() -> None:
    failed = flow(fails=True, is_stored=False, outcome=Outcome.FAILED)
    assert set() == broken(FlowHistory([failed], [BEGUN]), {})
    assert {"failed_turns_have_no_effects"} == broken(FlowHistory([failed], [BEGUN, step(Part.EFFECT, 2)]), {})


def test_not_applied_is_wrong_if_the_first_turn_took_effect() -> None:
    refused = flow(outcome=Outcome.FAILED)
    assert {"failed_turns_have_no_effects"} == broken(FlowHistory([refused], [BEGUN]))
    assert set() == broken(FlowHistory([flow(outcome=Outcome.UNKNOWN)], [BEGUN]))


def test_an_effect_of_a_turn_that_is_forgotten_is_seen_unless_the_disk_is_lost() -> None:
    flow_history = FlowHistory([flow()], [BEGUN, step(Part.EFFECT, 2)])
    assert {"effects_follow_commit"} == broken(flow_history, {"n1": ()})
    assert set() == broken(flow_history, {"n1": ()}, History(ended_ns=100, wipes=[("n1", 10)]))


def test_the_answer_is_that_of_the_last_actor() -> None:
    assert {"last_actor_replies"} == broken(FlowHistory([flow(way=Way.PIPE)], [BEGUN]))
    assert {"last_actor_replies"} == broken(FlowHistory([flow(way=Way.PIPE, answer=[0])], [BEGUN]))
    assert {"last_actor_replies"} == broken(FlowHistory([flow(way=Way.RING)], [BEGUN]))


def listening(*received: Received, node: str = "n1", opened_ns: int = 0) -> Subscription:
    return Subscription(subscriber=0, node=node, opened_ns=opened_ns, received=list(received))


def test_client_receives_the_broadcasts_at_its_node() -> None:
    told, message = flow(broadcasts=True), Received(0, CLERK.name, 0)
    assert set() == broken(FlowHistory([told], [BEGUN], [listening(message)]))
    assert {"local_broadcasts_received"} == broken(FlowHistory([told], [BEGUN], [listening()]))
    assert set() == broken(FlowHistory([told], [BEGUN], [listening(opened_ns=2), listening(node="n2")]))


def test_client_receives_no_duplicate_or_invented_message() -> None:
    message = Received(0, CLERK.name, 0)
    assert {"received_as_published"} == broken(
        FlowHistory([flow(broadcasts=True)], [BEGUN], [listening(message, message)])
    )
    assert {"received_as_published"} == broken(FlowHistory([flow()], [BEGUN], [listening(message)]))
