"""What `test_publishing` shares with other tests."""

from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import (
    BILLS,
    TOPIC,
    keeping,
)
from tests.unit.crdtmesh.runtime.mesh import CALLER, link_voters, run


def subscribe(node, actor=BILLS):
    node.calls += 1
    node.runtime.at(node.now_ns, node.wall_ms).publishing.subscribe(CALLER, node.calls, actor, TOPIC)
    node.flush()
    return node.calls


def pair():
    a, b = keeping("a"), keeping("b")
    link_voters(a, b)
    run(6_000, a, b)
    return a, b
