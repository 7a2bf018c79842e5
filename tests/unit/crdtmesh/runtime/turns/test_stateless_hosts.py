"""Hosts that keep no copy of the state, such as HTTP hosts, get the whole state with each turn."""

from typing import Any

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import StateUpdate, TurnEffects
from crdtmesh.runtime.state.opaque_state import NO_STATE, OpaqueState
from tests.unit.crdtmesh.runtime.mesh import ECHO, LIST, STOCK, STOCK_KEY, TYPE_URL, Host, Node, definition

TILL = OpaqueState("type.example/shop.Till", b"\x01", {"aisle": "3"})


def answer(host: Host, did: Any, count: int = 1) -> None:
    """Answers all pending turns with the same result."""
    turns = host.take()
    assert count == len(turns)
    host.answer([(turn.number, TYPE_URL, b"done", did) for turn in turns], [])


def test_each_turn_comes_with_the_whole_state() -> None:
    node = Node()
    host = node.connect(keeps_state=False)
    node.call(STOCK, "increment")
    answer(host, (Operation("increment", (4,)),))

    node.call(STOCK, "increment")
    host.take()

    assert [StateUpdate(STOCK, "PNCounter", True, 0), StateUpdate(STOCK, "PNCounter", True, 4)] == host.updates


def test_set_is_sent_whole_to_a_host_that_caches_no_state() -> None:
    node = Node()
    host = node.connect(keeps_state=False)
    for element in ("a", "b"):
        node.call(LIST, "add")
        answer(host, (Operation("add", (element,)),))

    node.call(LIST, "add")
    host.take()

    assert ("a", "b") == host.updates[-1].value


def test_actor_has_one_turn_in_flight_at_a_time() -> None:
    node = Node()
    host = node.connect(keeps_state=False)
    calls = [node.call(STOCK, "increment") for _ in range(3)]

    for _ in calls:
        answer(host, (Operation("increment", (1,)),))

    assert [b"done"] * 3 == [node.reply(call).payload for call in calls]
    assert 3 == node.value(STOCK_KEY)


def test_different_actors_run_concurrently() -> None:
    node = Node()
    host = node.connect(keeps_state=False)
    node.call(STOCK, "increment")
    node.call(ECHO, "echo")

    assert 2 == len(host.take())


def test_an_opaque_state_lasts_as_long_as_its_activation() -> None:
    node = Node()
    host = node.connect(definition(ECHO, initial=TILL, deactivation_timeout_ms=1_000), keeps_state=False)
    later = OpaqueState("type.example/shop.Till", b"\x02", {})
    node.call(ECHO, "echo")
    answer(host, TurnEffects(state=later))
    node.call(ECHO, "echo")
    answer(host, ())
    node.advance(1_001)
    node.call(ECHO, "echo")
    host.take()

    assert [TILL, later, TILL] == [update.opaque for update in host.updates]


def test_result_that_omits_the_state_keeps_it_but_drops_its_tags() -> None:
    node = Node()
    host = node.connect(definition(ECHO, initial=TILL), keeps_state=False)
    node.call(ECHO, "echo")
    answer(host, TurnEffects(state=NO_STATE))
    node.call(ECHO, "echo")
    host.take()

    assert OpaqueState(TILL.type_url, TILL.data, {}) == host.updates[-1].opaque


def test_read_returns_the_opaque_state_without_decoding_it() -> None:
    node = Node()
    node.connect(definition(ECHO, initial=TILL), keeps_state=False)

    reply = node.reply(node.call(ECHO, "getState"))

    assert (TILL.type_url, TILL.data) == (reply.type_url, reply.payload)


def test_failed_turn_leaves_the_opaque_state_unchanged() -> None:
    node = Node()
    host = node.connect(definition(ECHO, initial=TILL), keeps_state=False)
    node.call(ECHO, "fail")
    (turn,) = host.take()
    host.answer([], [(turn.number, "it broke", ErrorCode.HANDLER_ERROR)])

    assert TILL.data == node.reply(node.call(ECHO, "getState")).payload


def test_an_opaque_state_does_not_replace_a_replicated_one() -> None:
    node = Node()
    host = node.connect(keeps_state=False)
    call = node.call(STOCK, "increment")
    answer(host, TurnEffects(state=TILL))

    assert ErrorCode.INVALID_OPERATION == node.failure(call).code
    assert "change it by mutations" in node.failure(call).message


def test_operations_are_applied_if_the_result_also_has_an_effect() -> None:
    node = Node()
    host = node.connect(keeps_state=False)
    node.call(STOCK, "increment")
    answer(host, TurnEffects((Operation("increment", (2,)),), is_checkpoint=True))

    assert 2 == node.value(STOCK_KEY)


@pytest.mark.parametrize(
    ("code", "outcome"),
    [
        (ErrorCode.NO_HOST, Outcome.NOT_APPLIED),
        (ErrorCode.HOST_LOST, Outcome.UNKNOWN),
        (ErrorCode.TIMEOUT, Outcome.UNKNOWN),
    ],
)
def test_unreachable_or_silent_host_fails_the_call_with_the_matching_outcome(code: ErrorCode, outcome: Outcome) -> None:
    node = Node()
    host = node.connect(keeps_state=False)
    call = node.call(STOCK, "increment")
    (turn,) = host.take()
    host.answer([], [(turn.number, "no way", code)])

    assert (code, outcome, "no way") == node.failure(call)[1:4]


def test_host_still_caches_no_state_after_registering_more_actors() -> None:
    node = Node()
    host = node.connect(definition(STOCK, "PNCounter"), keeps_state=False)
    node.runtime.at(node.now_ns, node.wall_ms).host_connected(host.id, [definition(ECHO, initial=TILL)])
    node.call(ECHO, "echo")
    host.take()

    assert TILL == host.updates[-1].opaque
