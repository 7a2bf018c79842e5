"""Durable work that asks for a consistency level is acknowledged only when enough voters have it."""

import pytest

from crdtmesh.common.call_metadata import JOB_METADATA, STORE_METADATA
from crdtmesh.runtime.definition import Channel
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.workflow import Broadcast
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, SYSTEM, TYPE_URL, Node, definition, link_voters, run


def send(node, level, **metadata):
    return node.call(
        ECHO, "echo", extra=CallExtra({STORE_METADATA: level, **metadata}, None, scheduled_ms=node.wall_ms)
    )


def submit(node, level):
    return send(node, level, **{JOB_METADATA: f"job-{node.calls}"})


def publish(node, level):
    node.calls += 1
    broadcast = Broadcast("orders", "", TYPE_URL, b"1", is_durable=True)
    node.runtime.at(node.now_ns, node.wall_ms).publishing.send(CALLER, node.calls, SYSTEM, broadcast, level=level)
    node.flush()
    return node.calls


@pytest.mark.parametrize("store", [send, submit, publish])
def test_work_at_majority_is_acknowledged_only_when_the_other_voter_has_it(store):
    a, b = Node("a"), Node("b")
    a.connect(definition(ECHO, channels=(Channel("orders", "echo"),)))
    link_voters(a, b)
    run(6_000, a, b)
    assert b"" == a.reply(store(a, "local")).payload
    assert ErrorCode.INVALID_REQUEST is a.failure(store(a, "most")).code
    a.enlist("a", "b")

    confirmed = store(a, "majority")
    assert a.outcome(confirmed) is None
    run(200, a, b)
    assert b"" == a.reply(confirmed).payload

    unconfirmed = store(a, "majority")
    a.advance(61_000)
    assert Outcome.UNKNOWN is a.failure(unconfirmed).outcome
