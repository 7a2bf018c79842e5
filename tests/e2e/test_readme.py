"""The README's example runs as written, on one machine and on two; only addresses, ports and names differ."""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.e2e.cli import eventually
from tests.e2e.machine import Machine
from tests.preconditions import require_multicast

ROOT = Path(__file__).parents[2]
README = ROOT / "README.md"
TWO_MACHINES = (
    (ROOT / "docs/getting-started/installation.md").read_text().split("\n## Two machines")[1].split("\n## ")[0]
)
BLOCK = re.compile(r"^```(?P<language>\w*)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)


@contextlib.asynccontextmanager
async def _running(machine: Machine, up: str) -> AsyncIterator[None]:
    process = await _started(machine, up)
    try:
        yield
    finally:
        process.terminate()
        await asyncio.wait_for(process.communicate(), 20)
    assert 0 == process.returncode


async def test_two_nodes_of_one_machine_converge_without_certificates(tmp_path: Path) -> None:
    here = Machine.make(tmp_path / "kitchen", cluster=tmp_path.name)
    (python,) = _blocks("python")
    (here.folder / "home.py").write_text(python)
    lines = [line.replace("9980", here.environment["CRDTMESH_GRPC_PORT"]) for line in _commands("")]
    first_up, add_milk, get, second_up, get_there, add_tea, get_again, *_ = lines

    async def has_both() -> bool:
        return '["milk", "tea"]\n' == await here.run(get_again)

    async with _running(here, first_up):
        assert await eventually(lambda: _hosted(here))
        assert ['["milk"]\n'] * 2 == [await here.run(add_milk), await here.run(get)]
        require_multicast()
        async with _running(here, second_up):
            assert '["milk"]\n' == await here.run(get_there)
            await here.run(add_tea)
            assert await eventually(has_both)


@pytest.fixture
async def machines(tmp_path: Path) -> AsyncIterator[list[Machine]]:
    """Two machines with `home.py` and a running node each; the second one was invited."""
    require_multicast()
    print(f"logs in {tmp_path}")
    (python,) = _blocks("python")
    *_, first_up, second_up = (line.replace("0.0.0.0", "127.0.0.1") for line in _commands("up"))
    here, there = (Machine.make(tmp_path / name, cluster=tmp_path.name) for name in ("kitchen", "hall"))
    running = []
    try:
        for machine in (here, there):
            (machine.folder / "home.py").write_text(python)
        for line in _commands("certs"):
            await here.run(line)
        running.append(await _started(here, first_up))
        (invite,), (join,) = _commands("invite"), _commands("join")
        printed = (await here.run(invite)).strip()
        assert printed.startswith(join.removesuffix("TOKEN"))
        assert second_up.partition(" --actors")[0] in await there.run(printed)
        running.append(await _started(there, second_up))
        yield [here, there]
    finally:
        for process in running:
            process.terminate()
        await asyncio.gather(*(asyncio.wait_for(process.communicate(), 20) for process in running))
    assert [0, 0] == [process.returncode for process in running]


async def _started(machine: Machine, up: str) -> asyncio.subprocess.Process:
    process = await machine.start(up)
    assert process.stdout is not None
    assert b"is ready" in await asyncio.wait_for(process.stdout.readline(), 30)
    return process


async def _hosted(machine: Machine) -> bool:
    return (await machine.run("crdtmesh actors list")).count("home/shopping") == 1


async def test_two_machine_example_runs_as_written(machines: list[Machine]) -> None:
    here, there = machines
    invoke, _ = _commands("invoke")
    get, *_ = _commands("state")

    async def both() -> bool:
        return 2 == (await here.run("crdtmesh members")).count(" alive ")

    assert await eventually(both)
    for machine in machines:
        assert "links TLS 1.3, gossip sealed" in await machine.run("crdtmesh status")
    assert await eventually(lambda: _hosted(here))
    assert '["milk"]\n' == await here.run(invoke)

    async def arrived() -> bool:
        return "home/shopping" in await there.run("crdtmesh state list home/")

    assert await eventually(arrived)
    assert '["milk"]\n' == await there.run(get)


def test_the_users_code_is_at_most_fifteen_lines() -> None:
    (python,) = _blocks("python")

    assert 15 >= len([line for line in python.splitlines() if line.strip()])


def _blocks(language: str) -> list[str]:
    text = README.read_text() + TWO_MACHINES
    return [match["text"] for match in BLOCK.finditer(text) if match["language"] == language]


def _commands(name: str) -> list[str]:
    lines = [line for block in _blocks("") for line in block.splitlines()]
    return [line for line in lines if line.startswith(f"crdtmesh {name}")]
