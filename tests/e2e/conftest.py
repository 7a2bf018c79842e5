"""Real nodes on loopback for end-to-end tests."""

from __future__ import annotations

import asyncio
import functools
import inspect
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from crdtmesh.sdk.client.client import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.watch import status
from tests.nursery.node import NurseryNode
from tests.waits import HANG_S

ACTORS = "tests.e2e.actors:system"
# Far above what a loaded machine needs for any test here; a test that hangs must not hang the suite.
TEST_TIMEOUT_S = 4 * HANG_S


class Nodes:
    """Starts nodes of one cluster, and stops them all after the test."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.cluster = f"test-{secrets.token_hex(4)}"
        self.started: list[LocalNode] = []
        print(f"logs in {folder}")

    async def start(self, name: str, *arguments: str, join: LocalNode | None = None, actors: bool = False) -> LocalNode:
        """Starts a node, with static discovery unless the arguments override it."""
        found: tuple[str, ...] = ("--discovery", "none")
        if join:
            found = ("--join", join.gossip, "--discovery", "static")
        if "--discovery" in arguments:
            found = ()
        hosted = ("--actors", ACTORS) if actors else ()
        node = NurseryNode(
            name, self.folder, cluster=self.cluster, arguments=(*found, *hosted, *arguments), start_timeout_s=HANG_S
        )
        self.started.append(node)
        await node.start()
        return node

    async def kill(self) -> None:
        """Kills all nodes, whatever state they are in."""
        await asyncio.gather(*(node.kill() for node in self.started))


@dataclass(frozen=True, slots=True)
class Trio:
    """Three voters that are linked to each other. `a` and `c` host the actors, `b` hosts nothing."""

    a: LocalNode
    b: LocalNode
    c: LocalNode

    @property
    def all(self) -> list[LocalNode]:
        return [self.a, self.b, self.c]


async def linked(nodes: list[LocalNode]) -> bool:
    """Returns whether each of these nodes is linked to all the others."""
    for node in nodes:
        found = await status(node)
        if sum(peer.is_linked for peer in found.peers) < len(nodes) - 1:
            return False
    return True


async def hosted(nodes: list[LocalNode]) -> bool:
    """Returns whether each of these nodes has a connected host."""
    return all([(await status(node)).hosts for node in nodes])


async def voting(nodes: list[LocalNode]) -> bool:
    """Returns whether these nodes are the voters, and each of them counts toward quorum, also after a crash.

    Being listed is not enough. A new voter must first catch up with the others, and cannot if a test has killed one.
    """
    for node in nodes:
        if len((await status(node)).majority.voters) != len(nodes):
            return False
    for node in nodes:
        async with Client(node.grpc, timeout=HANG_S) as client:
            # A voter answers only once it counts, and has stored that.
            await client.state.get("test", "probe", "PNCounter", read="all")
    return True


async def start_trio(nodes: Nodes) -> Trio:
    a = await nodes.start("a", actors=True)
    b, c = await asyncio.gather(nodes.start("b", join=a), nodes.start("c", join=a, actors=True))
    assert await eventually(lambda: linked([a, b, c]))
    assert await eventually(lambda: hosted([a, c]))
    assert await eventually(lambda: voting([a, b, c]))
    return Trio(a, b, c)


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[Nodes]:
    """Nodes of one test."""
    made = Nodes(tmp_path)
    try:
        yield made
    finally:
        await made.kill()


@pytest.fixture(scope="module")
async def trio(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Trio]:
    """Three nodes shared by the tests of a module. Tests must not stop them."""
    made = Nodes(tmp_path_factory.mktemp("trio"))
    try:
        yield await start_trio(made)
    finally:
        await made.kill()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Marks the tests in this folder and gives them a timeout."""
    for item in items:
        if Path(__file__).parent not in item.path.parents or not isinstance(item, pytest.Function):
            continue
        item.add_marker(pytest.mark.e2e)
        if inspect.iscoroutinefunction(item.obj):
            item.obj = _bounded(item.obj, getattr(item.module, "TEST_TIMEOUT_S", TEST_TIMEOUT_S))


def _bounded(test: Callable[..., Awaitable[None]], timeout_s: float) -> Callable[..., Awaitable[None]]:
    @functools.wraps(test)
    async def run(*arguments: Any, **fixtures: Any) -> None:
        async with asyncio.timeout(timeout_s):
            await test(*arguments, **fixtures)

    return run
