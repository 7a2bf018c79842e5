"""CRDT actors with an init action and a timer keep their users' values while a node joins."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from crdtmesh.identity.files import IdentityFolder
from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually

pytestmark = pytest.mark.e2e

README_ACTOR = (Path(__file__).parents[3] / "README.md").read_text().partition("```python\n")[2].partition("```")[0]

FURTHER_ACTORS = """
from crdtmesh.sdk import JsonDocument, LWWMap, timer

@system.actor("settings", state=LWWMap)
class Settings:
    @action
    def init(self, ctx):
        ctx.state.setdefault("tax", 0)

    @timer(every=0.5)
    def report(self, ctx):
        pass

@system.actor("notes", state=JsonDocument)
class Notes:
    @action
    def add(self, ctx, item: str):
        items = ctx.state.setdefault("items", [])
        items += [item]
        ctx.state["items"] = items
"""


@pytest.fixture
async def make_node(tmp_path: Path) -> AsyncIterator[Callable[..., LocalNode]]:
    """Makes nodes that host the actors and join the first of them."""
    (tmp_path / "home.py").write_text(README_ACTOR + FURTHER_ACTORS)
    environment = {"PYTHONPATH": os.pathsep.join([str(tmp_path), os.environ.get("PYTHONPATH", "")])}
    nodes: list[LocalNode] = []

    def make(name: str, *, inviter: str = "") -> LocalNode:
        arguments = ("--discovery", "none", "--actors", "home:system", *(("--join", nodes[0].gossip) if nodes else ()))
        if inviter:
            invitation = IdentityFolder(tmp_path / "identity").inviter(name)
            invitation.parent.mkdir(parents=True)
            invitation.write_text(inviter)
            arguments += ("--identity-dir", str(tmp_path / "identity"))
        nodes.append(LocalNode(name, tmp_path, cluster="joining", arguments=arguments, environment=environment))
        return nodes[-1]

    yield make
    await asyncio.gather(*(node.kill() for node in nodes))


async def value_at(node: LocalNode, actor: str) -> object:
    async with Client(node.grpc) as client:
        entry = await client.state.get("home", actor)
    return None if entry is None else entry.value


async def shows_tax(node: LocalNode, tax: int) -> bool:
    return not await is_waiting(node) and {"tax": tax} == await value_at(node, "settings")


async def is_waiting(node: LocalNode) -> bool:
    async with Client(node.grpc) as client:
        return any("timers of home/settings wait" in warning for warning in (await client.status()).warnings)


@pytest.mark.long
async def test_three_nodes_keep_their_values_while_a_fourth_joins(make_node) -> None:
    *nodes, fourth = (make_node(f"n{number}") for number in range(4))
    await nodes[0].start()
    await Client(nodes[0].grpc).map("home", "settings").put("tax", 19)
    items: list[str] = []

    async def add(node: LocalNode) -> None:
        items.append(item := f"item {len(items):03}")
        async with Client(node.grpc) as client:
            for actor in ("shopping", "notes"):
                await client.invoke("home", actor, "add", item)

    async def has_all(node: LocalNode) -> bool:
        notes, shopping = await value_at(node, "notes"), await value_at(node, "shopping")
        return items == sorted(notes["items"]) == sorted(shopping) and await shows_tax(node, 19)

    await add(nodes[0])
    await asyncio.gather(*(node.start() for node in nodes[1:]))
    joining = asyncio.create_task(fourth.start())
    while not joining.done():
        await asyncio.gather(*map(add, nodes), asyncio.sleep(0.2))
    await joining
    await add(fourth)

    for node in (*nodes, fourth):
        assert await eventually(lambda node=node: has_all(node))


@pytest.mark.long
async def test_invited_node_waits_for_its_first_state_across_a_restart(make_node) -> None:
    office, till = make_node("office"), make_node("till", inviter="office")
    till.arguments = tuple(each for each in till.arguments if each not in ("--join", office.gossip))
    await office.start()
    await Client(office.grpc).map("home", "settings").put("tax", 19)
    for _ in range(2):
        await till.start()
        assert ["milk"] == await Client(till.grpc).invoke("home", "shopping", "add", "milk")
        assert await is_waiting(till)
        await till.kill()

    till.arguments += ("--join", office.gossip)
    await till.start()

    assert await eventually(lambda: shows_tax(till, 19))
    assert await eventually(lambda: asyncio.sleep(0, not [*till.folder.rglob("awaits_state")]))


async def test_invited_node_stops_waiting_when_the_operator_gives_up_its_inviter(make_node) -> None:
    till = make_node("till", inviter="office")
    await till.start()
    assert await is_waiting(till)

    await Client(till.grpc).remove_member("office")

    assert await eventually(lambda: shows_tax(till, 0))
