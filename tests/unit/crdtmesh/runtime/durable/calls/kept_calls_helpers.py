"""What `test_kept_calls` shares with other tests."""

from typing import Any

from crdtmesh.runtime.address import ActorAddress
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import effect, workflow
from tests.unit.crdtmesh.runtime.mesh import Host, Node


def keeping(*definitions: Any) -> tuple[Node, Host]:
    """Returns a node for which all peers support outbox calls, and its host."""
    node = Node()
    return node, node.connect(*definitions)


def asks(node: Node, target: ActorAddress, **changes: Any) -> Any:
    """Returns a workflow that requests one durable call."""
    return workflow(effects=(effect(target, b"asked", scheduled_ms=node.wall_ms, **changes),), route=None)
