"""Pipelined calls with ids at a single-writer actor, behind a turn that deletes it or whose write is refused."""

import pytest

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, TYPE_URL, Node, definition

ANN = ActorAddress(SYSTEM, "ann", "cart")
DELETES = TurnEffects(deletes_instance=True)
REFUSED = (Operation("increment"),)


def shop():
    node = Node()
    node.enlist("a")
    cart = definition(ActorAddress(SYSTEM, "cart"), kind=Kind.UNNAMED, is_stateful=True, state_type="shop.Cart")
    return node, node.connect(cart)


def result(turn, changes=None):
    return turn.number, TYPE_URL, turn.payload, changes or TurnEffects(state=OpaqueState("t", turn.payload))


def given_back(turns):
    return [(turn.number, "given back", ErrorCode.NO_HOST) for turn in turns]


def finish(node, host):
    """Lets all further turns succeed, also after a backoff. Returns their arguments."""
    arguments = []
    for _ in range(40):
        turns = host.take()
        arguments += [turn.payload for turn in turns]
        host.answer([result(turn) for turn in turns], [])
        node.advance(0 if turns else 500)
    return arguments


def deletion_arrives_first(host, first, others):
    host.answer([result(first, DELETES)], given_back(others))


def deletion_arrives_last(host, first, others):
    host.answer([], given_back(others))
    host.answer([result(first, DELETES)], [])


def write_is_refused(host, first, others):
    host.answer([result(first, REFUSED), *map(result, others)], [])


def write_is_refused_and_others_raise(host, first, others):
    host.answer([result(first, REFUSED)], [(turn.number, "it broke", ErrorCode.HANDLER_ERROR) for turn in others])


@pytest.mark.parametrize(
    "respond", [deletion_arrives_first, deletion_arrives_last, write_is_refused, write_is_refused_and_others_raise]
)
def test_durable_calls_keep_their_order_behind_a_turn_that_makes_them_void(respond):
    node, host = shop()
    arguments = [bytes([number]) for number in range(16)]
    for number, argument in enumerate(arguments):
        node.call(ANN, "echo", argument, extra=later(node, 1 + number))
    node.advance(100)
    while len(turns := host.take()) < 3:
        assert turns
        host.answer([result(turn) for turn in turns], [])
        node.advance(1)
    first, *others = turns

    respond(host, first, others)

    assert arguments[arguments.index(first.payload) + 1 :] == finish(node, host)


def test_void_durable_call_that_a_pause_has_recalled_does_not_start_again():
    node, host = shop()
    for number in range(16):
        node.call(ANN, "echo", bytes([number]), extra=later(node, 1 + number))
    node.advance(100)
    while len(turns := host.take()) < 3:
        host.answer([result(turn) for turn in turns], [])
        node.advance(1)
    first, recalled, *others = turns
    node.runtime._kernel.live[recalled.number].is_recalled = True

    deletion_arrives_first(host, first, [recalled, *others])

    assert others[0].payload == host.take()[0].payload


def calls_in_flight(node, host):
    extras = [CallExtra({OPERATION_METADATA: name}, None) for name in "abc"]
    calls = [node.call(ANN, "echo", bytes([n]), timeout_ms=60_000, extra=extra) for n, extra in enumerate(extras)]
    first, *others = host.take()
    assert 2 == len(others)
    return calls[1:], first, others


@pytest.mark.parametrize("respond", [deletion_arrives_first, deletion_arrives_last])
def test_clients_calls_with_ids_reach_the_successor_of_a_deleted_instance(respond):
    node, host = shop()
    node.call(ANN, "echo", b"first")
    finish(node, host)
    calls, first, others = calls_in_flight(node, host)

    respond(host, first, others)

    assert [b"\x01", b"\x02"] == finish(node, host)
    assert [b"\x01", b"\x02"] == [node.reply(call).payload for call in calls]


def test_clients_handler_that_ran_on_a_refused_state_does_not_run_again():
    node, host = shop()
    node.call(ANN, "echo", b"first")
    finish(node, host)
    calls, first, others = calls_in_flight(node, host)

    write_is_refused(host, first, others)

    assert [] == finish(node, host)
    assert [ErrorCode.UNDONE] * 2 == [node.failure(call).code for call in calls]
