"""Helpers that query the status and state of real nodes."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

import psutil

from crdtmesh.persistence.node_files import PEERS
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.client.cluster import NodeStatus
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually


async def status(node: LocalNode, *, digests: bool = False) -> NodeStatus:
    """The node's status."""
    async with Client(node.grpc, timeout=5.0) as client:
        return await client.status(digests=digests)


async def member_states(node: LocalNode) -> dict[str, str]:
    """Returns the state of each member by name, as one node sees it."""
    async with Client(node.grpc, timeout=5.0) as client:
        return {member.name: member.state for member in await client.members()}


async def start_ids(node: LocalNode) -> dict[str, str]:
    """Returns the start id of each member by name, as one node sees it."""
    async with Client(node.grpc, timeout=5.0) as client:
        return {member.name: member.start_id for member in await client.members()}


async def value(node: LocalNode, key: str) -> object:
    """Returns a node's value of an entry in the system `test`, or None if the entry is missing."""
    async with Client(node.grpc, timeout=5.0) as client:
        entry = await client.state.get("test", key)
        return None if entry is None else entry.value


async def digests(nodes: list[LocalNode]) -> set[str]:
    """Returns the distinct digests of the system `test`. There is exactly one if the nodes have converged."""
    found = set()
    for node in nodes:
        systems = {item.system: item.digest for item in (await status(node, digests=True)).systems}
        found.add(systems.get("test", "no such system"))
    return found


async def logged(text: str, *nodes: LocalNode) -> int:
    """Waits until one of these nodes has logged a text, and returns how often they have; 0 after the timeout.

    A thread writes the log, so a line can appear after the reply to the request that caused it.
    """

    async def count() -> int:
        return sum(node.log_path.read_text().count(text) for node in nodes)

    return await eventually(count)


async def have_ended(processes: list[psutil.Process]) -> bool:
    """Returns whether all these processes have exited."""
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            if process.is_running() and process.status() != psutil.STATUS_ZOMBIE:
                return False
    return True


def peers_file(node: LocalNode) -> Path:
    """Where a node keeps the addresses of its peers over restarts."""
    return node.folder / node.name / PEERS


async def remembers(node: LocalNode, count: int) -> bool:
    """Returns whether the node has stored this number of peers for its next start."""
    file = peers_file(node)
    return file.exists() and len(json.loads(file.read_text())["peers"]) == count
