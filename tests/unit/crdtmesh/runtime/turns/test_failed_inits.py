"""A failed init action is retried before a later turn, unless the state has changed."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.mesh import STOCK, STOCK_KEY, TYPE_URL, Host, Node, definition

COUNTER = {"type_name": "PNCounter"}
OPAQUE = {"is_stateful": True}
INCREMENT = (Operation("increment", (1,)),)
NEW_STATE = TurnEffects(state=OpaqueState(TYPE_URL, b"1", {}))


def start(kind: dict) -> tuple[Node, Host]:
    node = Node()
    node.enlist("a")
    return node, node.connect(definition(STOCK, actions=frozenset({"init", "echo"}), **kind))


def call(node: Node, host: Host, *, init_fails: bool = True, changes=()) -> list[str]:
    """Makes a call that must succeed, and returns the actions that ran."""
    number = node.call(STOCK, "echo")
    turns = host.take()
    failed = [turn for turn in turns if init_fails and turn.action == "init"]
    host.answer(
        [(turn.number, TYPE_URL, b"", changes) for turn in turns if turn not in failed],
        [(turn.number, "no database", ErrorCode.HANDLER_ERROR) for turn in failed],
    )
    assert node.reply(number)
    return [turn.action for turn in turns]


@pytest.mark.parametrize("kind", [{}, COUNTER, OPAQUE])
def test_init_is_retried_with_a_backoff_until_it_succeeds(kind: dict) -> None:
    node, host = start(kind)
    attempts = []
    for second in range(60):
        if ["init", "echo"] == call(node, host, init_fails=second < 30):
            attempts.append(second)
        assert ([(STOCK, "no database", False)] if second < 35 else []) == node.runtime.reports.failed_inits()
        node.advance(1_000)
    assert [0, 1, 3, 7, 15, 25, 35] == attempts


@pytest.mark.parametrize(("kind", "changes"), [({}, NEW_STATE), (COUNTER, INCREMENT), (OPAQUE, NEW_STATE)])
def test_init_is_not_retried_after_a_turn_has_changed_the_state(kind: dict, changes) -> None:
    node, host = start(kind)
    call(node, host, changes=changes)
    node.advance(2_000)
    assert ["echo"] == call(node, host)
    assert [(STOCK, "no database", True)] == node.runtime.reports.failed_inits()
    node.advance(20_000)
    assert [] == node.runtime.reports.failed_inits()


def test_init_is_not_retried_after_a_direct_update() -> None:
    node, host = start(COUNTER)
    call(node, host)
    node.update(STOCK_KEY, "increment", 1)
    node.advance(2_000)
    assert ["echo"] == call(node, host)


@pytest.mark.parametrize(("changes", "expected"), [((), ["init", "echo"]), (INCREMENT, ["echo"])])
def test_retry_waits_for_the_result_of_a_turn_in_flight(changes, expected: list[str]) -> None:
    node, host = start(COUNTER)
    call(node, host)
    node.call(STOCK, "echo")
    node.advance(2_000)
    node.call(STOCK, "echo")
    (running,) = host.take()
    host.answer([(running.number, TYPE_URL, b"", changes)], [])
    assert expected == [turn.action for turn in host.take()]
