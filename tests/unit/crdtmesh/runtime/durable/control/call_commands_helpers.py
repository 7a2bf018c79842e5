"""What `test_call_commands` shares with other tests."""

from typing import Any

from crdtmesh.crdts.core import values
from crdtmesh.runtime.durable.listing.call_list import ListedCall
from tests.unit.crdtmesh.runtime.mesh import CALLER, Node


def asked(node: Node, command: str, *arguments: Any) -> int:
    """Issues an operator command and returns its id."""
    node.calls += 1
    getattr(node.runtime.at(node.now_ns, node.wall_ms).calls, command)(CALLER, node.calls, *arguments)
    node.flush()
    return node.calls


def listed(node: Node, count: int = 100) -> list[ListedCall]:
    return rows_of(node, asked(node, "list", count))


def rows_of(node: Node, call: int) -> list[ListedCall]:
    found: Any = values.decode(node.reply(call).payload)
    return [ListedCall(*row) for row in found[1]]
