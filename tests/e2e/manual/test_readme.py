"""The README's example runs as written, on one machine and on two; only addresses, ports and names differ."""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.e2e.cli import eventually
from tests.e2e.machine import Machine
from tests.e2e.manual.guide_helpers import check
from tests.node_warnings import ABSENT_NODE, assert_no_warnings
from tests.preconditions import require_multicast
from tests.waits import HANG_S

ROOT = Path(__file__).parents[3]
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
        await asyncio.wait_for(process.communicate(), HANG_S)
    assert 0 == process.returncode


async def _check(machine: Machine, line: str) -> None:
    """Runs a command of the README, and compares its output with its comment."""
    command, _, expected = line.replace("9980", machine.environment["CRDTMESH_GRPC_PORT"]).partition(" # ")
    await check(machine, command, [expected])


async def test_two_nodes_of_one_machine_print_what_the_readme_says(tmp_path: Path) -> None:
    require_multicast()
    here = Machine.make(tmp_path / "kitchen", cluster=tmp_path.name)
    (python,) = _blocks("python")
    (here.folder / "home.py").write_text(python)
    first, laptop, add_milk, get_there, add_tea, refused, add_jam, booked, merged, taken, *_ = _commands("")
    logs = [here.folder / "log"]
    endpoints = [_endpoint(here), _endpoint(here, "127.0.0.2")]

    async with contextlib.AsyncExitStack() as laptop_runs:
        async with _running(here, first):
            assert await eventually(lambda: _hosted(here))
            await _check(here, add_milk)
            await laptop_runs.enter_async_context(_running(here, laptop))
            await _check(here, get_there)
            await assert_no_warnings(logs, endpoints)
        await _check(here, add_tea)
        await _check(here, refused)
    async with _running(here, first):
        await _check(here, add_jam)
        await _check(here, booked)
        async with _running(here, laptop):
            await _check(here, merged)
            await _check(here, taken)
            await assert_no_warnings(logs, endpoints, [ABSENT_NODE])
        # The guides go on with the first node alone, and need a majority.
        await here.run("crdtmesh state compare-and-set shops/seat-7 null anna")
    await assert_no_warnings(logs, caused=[ABSENT_NODE])


def _endpoint(machine: Machine, address: str = "127.0.0.1") -> str:
    return f"{address}:{machine.environment['CRDTMESH_GRPC_PORT']}"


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
        await asyncio.gather(*(asyncio.wait_for(process.communicate(), HANG_S) for process in running))
    assert [0, 0] == [process.returncode for process in running]


async def _started(machine: Machine, up: str) -> asyncio.subprocess.Process:
    process = await machine.start(up)
    assert process.stdout is not None
    try:
        assert b"is ready" in await asyncio.wait_for(process.stdout.readline(), HANG_S)
    except BaseException:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.communicate()
        raise
    return process


async def _hosted(machine: Machine) -> bool:
    return (await machine.run("crdtmesh actors list")).count("home/shopping") == 1


async def test_two_machine_example_runs_as_written(machines: list[Machine]) -> None:
    here, there = machines
    invoke = _commands("invoke")[0].partition(" # ")[0]
    get = "crdtmesh state get home/shopping"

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
    await assert_no_warnings([machine.folder / "log" for machine in machines], map(_endpoint, machines))


def test_the_users_code_is_at_most_twenty_lines() -> None:
    (python,) = _blocks("python")

    assert 20 >= len(python.splitlines())


def _blocks(language: str) -> list[str]:
    text = README.read_text() + TWO_MACHINES
    return [match["text"] for match in BLOCK.finditer(text) if match["language"] == language]


def _commands(name: str) -> list[str]:
    lines = [line for block in _blocks("") for line in block.splitlines()]
    return [line for line in lines if line.startswith(f"crdtmesh {name}")]
