"""What `test_removals` shares with other tests."""

from __future__ import annotations

import asyncio

from crdtmesh.engine.engine import Engine
from tests.unit.crdtmesh.node.rights.counter_rights_helpers import engines
from tests.unit.crdtmesh.node.rights.own_rights_helpers import enlist

SECOND_NS = 1_000_000_000


async def mesh(*names: str) -> dict[str, Engine]:
    """Linked nodes that all vote."""
    nodes = engines(*names)
    for name in names:
        enlist(nodes[name], name)
    await agree(nodes, *names)
    return nodes


async def agree(nodes: dict[str, Engine], *names: str) -> None:
    """Waits until all nodes have this voter list and count toward quorum."""
    async with asyncio.timeout(60):
        while not all(  # noqa: ASYNC110 - a list changes without a word
            each.replica.voter_list().voters == names and each.replica.is_reconciled for each in nodes.values()
        ):
            await asyncio.sleep(0.01)


def separate(nodes: dict[str, Engine], one: str) -> None:
    """Partitions one node from the others."""
    for name, engine in nodes.items():
        if name != one:
            engine.peer_down(one)
            nodes[one].peer_down(name)
