"""Bootstrapping a mesh from nodes that start alone, are added, are invited, or have lost their data."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import uuid
from collections.abc import Mapping
from pathlib import Path

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallTimeout, PeerLost
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes
from tests.e2e.watch import status


async def take(node: LocalNode, seat: str, person: str, *, timeout_s: float = 10.0) -> object:
    """Takes a seat if it is free, and returns who has it afterwards.

    If several nodes contend for the register, a write can end with the outcome `unknown`. The manual's remedy is
    a retry under the same operation id.
    """
    async with Client(f"unix:{node.socket}") as client:
        options = {"operation_id": uuid.uuid4().hex, "timeout": timeout_s}
        with contextlib.suppress(PeerLost):
            return (await client.state.compare_and_set("home", seat, None, person, **options)).value
        return (await client.state.compare_and_set("home", seat, None, person, **options)).value


async def warnings(node: LocalNode) -> str:
    """Returns the warnings of `status`."""
    return "\n".join((await status(node)).warnings)


async def test_older_of_two_single_nodes_wins_and_the_other_merges_its_data(nodes: Nodes) -> None:
    desktop = await nodes.start("desktop")
    assert "anna" == await take(desktop, "window", "anna")
    laptop = await nodes.start("laptop")
    assert "bert" == await take(laptop, "window", "bert")
    assert "carl" == await take(laptop, "door", "carl")

    await laptop.stop()
    laptop.arguments = ("--discovery", "static", "--join", desktop.gossip)
    await laptop.start()

    for node in (desktop, laptop):
        assert await eventually(lambda node=node: is_taken(node, "window", "anna"))
        assert await eventually(lambda node=node: is_taken(node, "door", "carl"))
    assert "wrote 2 linearizable registers while it was alone" in await warnings(laptop)
    async with Client(desktop.grpc) as client:
        await client.state.swap("home", "window", "dora")
        aside = await client.state.get("home", "window", "LWWMap")
    assert aside is not None
    assert isinstance(aside.value, Mapping)
    assert ["bert"] == [*aside.value.values()]


async def is_taken(node: LocalNode, seat: str, person: str) -> bool:
    """Returns whether a quorum read shows that this person holds the seat."""
    async with Client(f"unix:{node.socket}") as client:
        entry = await client.state.get("home", seat, "LWWRegister", read="majority")
    return entry is not None and entry.value == person


async def test_node_that_lost_its_disk_is_ready_with_the_state_and_removes_nothing(
    nodes: Nodes,
) -> None:
    first = await nodes.start("a")
    second = await nodes.start("b", join=first)
    assert "anna" == await take(first, "window", "anna")
    await second.kill()
    shutil.rmtree(nodes.folder / "b")

    await second.start()

    assert "anna" == await take(second, "window", "bert")


async def test_pods_that_start_together_form_one_mesh_and_assign_a_seat_once(nodes: Nodes) -> None:
    known = [await nodes.start("pod-0", "--expected-nodes", "3")]
    assert "ready" == (await status(known[0])).state, "the first pod must be ready alone, or no other would start"
    known += await asyncio.gather(
        *(nodes.start(name, "--expected-nodes", "3", join=known[0]) for name in ("pod-1", "pod-2"))
    )

    told = await asyncio.gather(*(take(node, "window", node.name) for node in known))

    assert 1 == len(set(told))


async def test_invited_node_waits_for_an_unreachable_mesh_and_names_its_inviter(nodes: Nodes, tmp_path: Path) -> None:
    identity = tmp_path / "identity"
    (identity / "nodes").mkdir(parents=True)
    (identity / "nodes" / "b.inviter").write_text("a")
    node = await nodes.start("b", "--identity-dir", str(identity))

    async with Client(node.grpc) as client:
        await client.state.update("home", "list", "ORSet", Operation("add", ("milk",)))
    with pytest.raises(CallTimeout):
        await take(node, "window", "bert", timeout_s=0.5)
    assert await eventually(lambda: names(node, "members remove a"))

    assert 0 == (await crdtmesh("members", "remove", "a", endpoint=node.grpc)).code
    assert "bert" == await take(node, "window", "bert")


async def names(node: LocalNode, words: str) -> bool:
    """Returns whether a warning of `status` contains this text."""
    return words in await warnings(node)
