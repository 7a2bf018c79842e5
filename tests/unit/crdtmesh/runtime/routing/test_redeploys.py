"""Calls of an actor whose definition a new host changes, on this node or on another."""

import pytest

from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallExtra
from tests.unit.crdtmesh.runtime.cluster import DEFINITION, TILL, TILL_KEY, Cluster
from tests.unit.crdtmesh.runtime.mesh import ACTIONS, ECHO, STOCK, SYSTEM, Node, definition, deliver, link

MORE = ACTIONS | {"new"}


def test_new_action_waits_while_the_old_host_finishes_a_turn():
    node = Node()
    old = node.connect(definition(ECHO))
    running = node.call(ECHO, "echo")
    new = node.connect(definition(ECHO, actions=MORE))
    added, unknown = node.call(ECHO, "new"), node.call(ECHO, "none")
    old.run_all()
    assert ["new"] == [turn.action for turn in new.take()]
    new.run_all()
    assert node.reply(running)
    assert node.reply(added)
    assert ErrorCode.UNKNOWN_ACTION == node.failure(unknown).code


def test_instance_of_a_named_actor_moves_to_the_host_with_the_new_definition():
    node, instance = Node(), ActorAddress(SYSTEM, "first", ECHO.name)
    old = node.connect(definition(ECHO))
    node.call(instance, "echo")
    old.run_all()
    new = node.connect(definition(ECHO, actions=MORE))
    call = node.call(instance, "new")
    new.run_all()
    assert node.reply(call)


def moved(before, after):
    """Returns a node whose host has left, the node to which the actor was deployed next, and the host there."""
    a, b = Node("a"), Node("b")
    a.lose(a.connect(before))
    host = b.connect(after)
    link(a, b)
    return a, b, host


def test_delayed_call_is_checked_against_the_actions_on_the_node_that_hosts_the_actor_now():
    a, b, _ = moved(definition(ECHO), definition(ECHO, actions=MORE))
    call = a.call(ECHO, "new", extra=CallExtra({}, None)._replace(scheduled_ms=a.wall_ms + 1_000))
    deliver(a, b)
    assert a.reply(call)


def test_operation_id_is_accepted_after_the_actor_got_a_state_on_another_node():
    a, b, host = moved(definition(ECHO), definition(ECHO, "PNCounter"))
    call = a.call(ECHO, "increment", extra=CallExtra({OPERATION_METADATA: "once"}, None))
    deliver(a, b)
    host.run_all()
    deliver(a, b)
    assert a.reply(call)


def test_read_without_a_reachable_host_returns_the_state_of_the_new_type():
    a, b, host = moved(definition(ECHO, "ORSet"), definition(ECHO, "PNCounter"))
    b.call(ECHO, "increment", b"5")
    host.run_all()
    deliver(a, b)
    a.runtime.peer_down("b")
    assert b'["PNCounter", 5]' == a.reply(a.call(ECHO, "get")).payload


@pytest.mark.parametrize("kind", [Kind.NAMED, Kind.UNNAMED])
def test_calls_reach_the_actor_itself_after_a_pool_was_replaced_on_another_node(kind):
    a, b, host = moved(definition(ECHO, kind=Kind.POOLED), definition(ECHO, "PNCounter", kind=kind))
    a.call(ECHO, "increment")
    deliver(a, b)
    assert [ECHO] == [turn.actor for turn in host.take()]


def test_activation_may_be_evicted_while_the_actors_of_a_leaving_host_are_drained():
    mesh = Cluster(activations_max=2)
    node = mesh.nodes["a"]
    host = node.connect(DEFINITION, definition(STOCK, "PNCounter"))
    node.lose(mesh.hosts["a"])
    node.update(TILL_KEY._replace(key="lock"), "swap", 1)
    node.call(TILL, "echo")
    node.call(STOCK, "increment")
    host.run_all()
    update = node.update(TILL_KEY, "swap", None)
    node.runtime.host_leaving(host.id)  # the update needs a new activation, which evicts the idle stock
    mesh.deliver()
    assert node.reply(update)
