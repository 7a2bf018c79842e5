"""Two sites whose clocks differ by minutes."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked
from tests.e2e.watch import status

AHEAD_S = 300


@pytest.fixture
def library(tmp_path: Path) -> Path:
    if shutil.which("cc") is None:
        pytest.skip("no C compiler is here")
    built = tmp_path / "ahead.so"
    source = Path(__file__).with_name("clock_ahead.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", built, source], check=True)
    return built


async def test_a_site_whose_clock_is_minutes_ahead_is_named_and_works(nodes: Nodes, library: Path) -> None:
    right = await nodes.start("right")
    wrong = LocalNode(
        "wrong", nodes.folder, cluster=nodes.cluster, arguments=("--join", right.gossip, "--discovery", "static"),
        environment={"LD_PRELOAD": str(library), "CLOCK_AHEAD_S": str(AHEAD_S)},
    )  # fmt: skip
    nodes.started.append(wrong)
    await wrong.start()
    assert await eventually(lambda: linked([right, wrong]))
    async with Client(right.grpc) as here, Client(wrong.grpc) as there:
        await there.register("shop", "price", of=int).set(3)

        async def read(client: Client, price: int) -> bool:
            return price == await client.register("shop", "price", of=int).get()

        assert await eventually(lambda: read(here, 3))
        await here.register("shop", "price", of=int).set(4)
        assert await eventually(lambda: read(there, 4)), "a causally later write wins, whatever the clocks show"

        async with here.lock("shop", "till") as first:
            pass
        async with there.lock("shop", "till") as second:
            pass
        async with here.lock("shop", "till") as third:
            pass
        assert first < second < third

    (warning,) = (await status(right)).warnings
    assert "the writes of 'wrong' are stamped more than a minute ahead" in warning
