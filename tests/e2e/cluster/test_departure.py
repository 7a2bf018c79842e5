"""A node with ephemeral storage, such as a container, leaves the voter lists when it stops."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from crdtmesh.node.data.location import goes_with_node
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.e2e.watch import status

MEMORY = Path("/dev/shm")


@pytest.fixture
def memory() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=MEMORY) as folder:
        yield Path(folder)


async def voters(node: LocalNode) -> list[str]:
    """Returns the voters of the mesh itself."""
    return [name for system in (await status(node)).systems if system.system == "_mesh" for name in system.voters]


async def test_only_a_node_with_ephemeral_storage_leaves_the_voter_list_on_stop(
    nodes: Nodes, memory: Path, tmp_path: Path
) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", "--data-dir", str(memory / "b"), join=a)

    async def are_two() -> bool:
        return await voters(a) == ["a", "b"]

    assert await eventually(are_two)
    await b.stop()
    assert ["a"] == await voters(a)

    c = await nodes.start("c", join=a)

    async def are_two_again() -> bool:
        return await voters(a) == ["a", "c"]

    assert await eventually(are_two_again)
    await c.stop()
    assert (["a"] if goes_with_node(tmp_path.resolve()) else ["a", "c"]) == await voters(a)
