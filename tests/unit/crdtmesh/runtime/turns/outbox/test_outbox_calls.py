"""The outbox accepts a turn's durable work or fails the turn, whatever the kind of the actor's state."""

import pytest

from crdtmesh.common.levels import NODE_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.workflow import Broadcast, Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import SHOP, TILL, TOPIC, keeping, listening
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, STOCK, SYSTEM, TYPE_URL, Node, definition

MAILER = ActorAddress(SYSTEM, "mailer")


def effect(actor, at_ms, payload=b"mail", templates=()):
    return Invocation(actor, "echo", TYPE_URL, payload, True, None, {}, at_ms, templates)


def turn_with(node, host, source, *effects, broadcast=None, extra=None):
    call = node.call(source, "echo", extra=extra)
    (turn,) = host.take()
    host.queue.clear()
    did = (Operation("increment", (1,)),) if source == STOCK else ()
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects(did, None, Workflow(effects, broadcast, None)))], [])
    return call


@pytest.mark.parametrize("has_old_peer", [False, True])
@pytest.mark.parametrize("source", [ECHO, STOCK])
def test_durable_effect_waits_for_a_target_that_is_unknown(source, has_old_peer):
    node = Node() if has_old_peer else keeping()
    node.reply(turn_with(node, node.connect(*SHOP), source, effect(MAILER, node.wall_ms)))
    node.advance(20_000)
    mailer = node.connect(definition(MAILER))
    node.advance(5_000)
    assert [b"mail"] == [turn.payload for turn in mailer.take()]


def test_durable_effect_waits_for_a_template_that_is_unknown():
    node, instance = keeping(), ActorAddress(SYSTEM, "mailer-7")
    turn_with(node, node.connect(*SHOP), ECHO, effect(instance, node.wall_ms, templates=("mailer",)))
    mailer = node.connect(definition(MAILER, kind=Kind.UNNAMED))
    node.advance(5_000)
    assert [instance._replace(parent="mailer")] == [turn.actor for turn in mailer.take()]


def test_stateless_turn_is_acknowledged_after_its_effects_are_on_disk():
    node = keeping()
    shop = node.connect(*SHOP)
    node.is_disk_held = True
    call = turn_with(node, shop, ECHO, effect(MAILER, node.wall_ms))
    assert node.outcome(call) is None
    node.sync()
    node.reply(call)


def test_stateless_turn_fails_and_stores_nothing_if_one_effect_cannot_be_stored():
    node = keeping()
    effects = effect(MAILER, node.wall_ms), effect(MAILER, node.wall_ms, bytes(4 << 20))
    assert Outcome.NOT_APPLIED == node.failure(turn_with(node, node.connect(*SHOP), ECHO, *effects)).outcome
    assert [] == list(node.replica.outbox_calls())


@pytest.mark.parametrize("is_durable", [False, True])
def test_effect_does_not_inherit_the_node_pin(is_durable):
    node = keeping()
    shop = node.connect(*SHOP)
    pinned = CallExtra({NODE_METADATA: node.name}, None)
    turn_with(node, shop, ECHO, effect(TILL, node.wall_ms if is_durable else 0), extra=pinned)
    node.advance(1)
    assert [TILL] == [turn.actor for turn in shop.take()]


@pytest.mark.parametrize(("size", "subscribers"), [((3 << 20) + 1, 1), ((3 << 20) - 8, 1), (1 << 20, 5)])
@pytest.mark.parametrize("source", [None, ECHO, STOCK, TILL])
def test_message_that_is_too_large_is_not_applied(source, size, subscribers):
    node = keeping()
    shop = node.connect(*SHOP)
    node.connect(*(listening(ActorAddress(SYSTEM, f"bills-{number}")) for number in range(subscribers)))
    broadcast = Broadcast(TOPIC, "", TYPE_URL, bytes(size), is_durable=True)
    if source is None:
        node.runtime.publishing.send(CALLER, call := 99, SYSTEM, broadcast)
        node.flush()
    else:
        call = turn_with(node, shop, source, broadcast=broadcast)
    failure = node.failure(call)
    assert Outcome.NOT_APPLIED == failure.outcome
    assert failure.code in (ErrorCode.INVALID_OPERATION, ErrorCode.INVALID_REQUEST)
    assert 0 == len(node.runtime._messages)
