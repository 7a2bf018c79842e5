"""A refused first call creates no instance, and a caller can ask for an existing instance only."""

import pytest

from crdtmesh.common.call_metadata import EXISTING_METADATA, UNKNOWN_INSTANCE
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel, Kind
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallExtra
from tests.unit.crdtmesh.runtime.cluster import Cluster, answer
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node, definition

TEMPLATE = ActorAddress(SYSTEM, "order")
ORDER = ActorAddress(SYSTEM, "42", "order")
EXISTING = CallExtra({EXISTING_METADATA: "true"}, None)

every_state = pytest.mark.parametrize("state", [{}, {"is_stateful": True}, {"type_name": "GCounter"}], ids=str)


def shop(**changes):
    node = Node()
    node.enlist("a")
    return node, node.connect(definition(TEMPLATE, kind=Kind.UNNAMED, **changes))


def stored(node):
    return [entry.key for system in ("_mesh", SYSTEM) for entry in node.replica.entries(system, "")]


def succeed(host, changes=()):
    turns = host.take()
    host.answer([(turn.number, "", b"", changes) for turn in turns], [])
    return [turn.action for turn in turns]


@every_state
def test_refused_first_call_leaves_no_record_timer_or_subscription(state):
    node, host = shop(timers=(("echo", 100),), channels=(Channel("news", "echo"),), **state)
    before = stored(node)
    node.call(ORDER, "echo")
    host.answer([], [(turn.number, "no such order", ErrorCode.HANDLER_ERROR) for turn in host.take()])
    node.advance(150)
    assert before == stored(node)
    assert [] == host.take()
    assert ErrorCode.UNKNOWN_ACTOR is node.failure(node.call(ORDER._replace(parent=""), "echo")).code

    node.call(ORDER, "echo")
    succeed(host)
    node.advance(150)
    assert node.runtime.instances.is_recorded(ORDER)
    assert ["echo"] == succeed(host)


def test_first_call_whose_changes_the_node_refuses_creates_no_instance():
    node, host = shop(type_name="GCounter")
    call = node.call(ORDER, "echo")
    succeed(host, [Operation("increment", (-1,))])
    assert ErrorCode.INVALID_OPERATION is node.failure(call).code
    assert not node.runtime.instances.is_recorded(ORDER)


@every_state
@pytest.mark.parametrize("action", ["echo", "get"])
def test_missing_instance_is_refused_without_running_its_init_action(state, action):
    node, host = shop(actions=frozenset({"init", "echo"}), **state)
    before = stored(node)
    assert UNKNOWN_INSTANCE in str(node.failure(node.call(ORDER, action, extra=EXISTING)))
    assert [] == host.take()
    assert before == stored(node)
    node.call(ORDER, "echo")
    assert ["init", "echo"] == succeed(host) + succeed(host)


@every_state
def test_lookup_waits_for_the_call_that_creates_the_instance(state):
    node, host = shop(**state)
    node.call(ORDER, "echo")
    lookup = node.call(ORDER._replace(parent=""), "echo", extra=EXISTING)
    succeed(host)
    assert ["echo"] == succeed(host)
    assert b"" == node.reply(lookup).payload
    node.runtime.forget(ORDER)
    assert UNKNOWN_INSTANCE in str(node.failure(node.call(ORDER, "echo", extra=EXISTING)))


def test_single_writer_instance_is_found_by_a_node_that_has_missed_its_creation():
    cluster = Cluster(definition(TEMPLATE, kind=Kind.UNNAMED, is_stateful=True))
    cluster.cut("ac")
    cluster.nodes["a"].call(ORDER, "echo")
    cluster.deliver()
    answer(cluster.hosts["a"], "x")
    cluster.deliver()
    assert not cluster.nodes["c"].runtime.instances.is_recorded(ORDER)
    cluster.nodes["c"].call(ORDER, "echo", extra=EXISTING)
    cluster.deliver()
    assert ["echo"] == succeed(cluster.hosts["c"])


def test_lookup_is_refused_if_its_value_is_invalid_or_a_node_is_older():
    node, _ = shop()
    call = node.call(ORDER, "echo", extra=CallExtra({EXISTING_METADATA: "maybe"}, None))
    assert "expected true or false" in node.failure(call).message
    node.runtime.gate.older = ["b"]
    assert "needs version 0.3.0" in node.failure(node.call(ORDER, "echo", extra=EXISTING)).message
