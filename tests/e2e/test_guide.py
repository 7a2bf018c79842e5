"""The manual's code and commands run as they stand there, and print what it says."""

import asyncio
import re
import shlex
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from tests.e2e.cli import eventually
from tests.e2e.machine import Machine

DOCS = Path(__file__).parents[2] / "docs"
PAGES = ["guides/actors.md", "guides/errors.md", "guides/locks.md", "operations/operating.md", "guides/state.md"]
PYTHON = re.compile(r"[Ss]ave this as `(?P<name>\w+\.py)`:\n\n```python\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
CONSOLE = re.compile(r"^```console\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
STARTS = "crdtmesh up "


@pytest.fixture
async def machine(tmp_path: Path) -> AsyncIterator[Machine]:
    """A machine with the manual's files, on which `crdtmesh up --actors shop:system` runs as the node `cellar`."""
    print(f"logs in {tmp_path}")
    made = Machine.make(tmp_path / "cellar", cluster=tmp_path.name)
    for match in (found for page in PAGES for found in PYTHON.finditer((DOCS / page).read_text())):
        # The endpoint's port is this test's.
        text = match["text"].replace("127.0.0.1:9980", f"127.0.0.1:{made.environment['CRDTMESH_GRPC_PORT']}")
        (made.folder / match["name"]).write_text(text)
    (up,) = (line for line, _ in commands("guides/actors.md") if line.startswith(STARTS))
    process = await made.start(up)
    try:
        assert process.stdout is not None
        assert b"is ready" in await asyncio.wait_for(process.stdout.readline(), 30)

        async def hosted() -> bool:
            return "shop/stock" in await made.run("crdtmesh actors list")

        assert await eventually(hosted)
        yield made
    finally:
        if process.returncode is None:
            process.terminate()
        await asyncio.wait_for(process.communicate(), 20)
    assert 0 == process.returncode


@pytest.mark.parametrize("page", PAGES)
async def test_the_pages_commands_print_what_it_says(machine: Machine, page: str) -> None:
    found = [(line, expected) for line, expected in commands(page) if not line.startswith(STARTS)]
    assert found

    for line, expected in found:
        printed = (await machine.run(runnable(line))).splitlines()
        assert agree(expected, printed), (line, expected, printed)


async def test_a_program_brings_its_own_node(tmp_path: Path) -> None:
    made = Machine.make(tmp_path / "home", cluster=tmp_path.name)
    for name in [name for name in made.environment if name.startswith("CRDTMESH_")]:
        del made.environment[name]  # they would be settings of the node
    (program,), ((line, expected),) = (
        PYTHON.finditer((DOCS / "getting-started/installation.md").read_text()),
        commands("getting-started/installation.md"),
    )
    (made.folder / program["name"]).write_text(program["text"])

    assert expected == (await made.run(runnable(line))).splitlines()
    await made.run(f"crdtmesh leave --endpoint unix:{made.folder}/crdtmesh/home/run/node.sock")


def commands(page: str) -> Iterator[tuple[str, list[str]]]:
    """Each command of a page, with the lines that it prints; `...` stands for any lines."""
    for block in CONSOLE.finditer((DOCS / page).read_text()):
        for part in re.split(r"^\$ ", block["text"], flags=re.MULTILINE)[1:]:
            line, *expected = part.splitlines()
            yield line, expected


def runnable(line: str) -> str:
    """A command of the manual, with the Python that runs this."""
    program, *arguments = shlex.split(line)
    return shlex.join([sys.executable, *arguments]) if program == "python" else line


def agree(expected: list[str], printed: list[str]) -> bool:
    """Whether a command has printed what the manual says."""
    if expected == ["..."]:
        return bool(printed)
    if expected[-1:] != ["..."]:
        return expected == printed
    head = expected[:-1]
    found = [
        shown.startswith(said.removesuffix("...")) if said.endswith("...") else shown == said
        for said, shown in zip(head, printed, strict=False)
    ]
    return len(printed) >= len(head) and all(found)
