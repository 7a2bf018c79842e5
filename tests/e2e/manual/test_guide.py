"""The manual's code and commands run as written and print the documented output."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.e2e.machine import Machine
from tests.e2e.manual.guide_helpers import (
    CONSOLE,
    CONTINUATIONS,
    DOCS,
    PYTHON,
    STARTS,
    check,
    commands,
    runnable,
    text_of,
)
from tests.waits import HANG_S

TESTED_ELSEWHERE = {"getting-started/installation.md", "getting-started/tutorial.md", "guides/recipes.md"}
TESTED_ELSEWHERE.update(*CONTINUATIONS.values())
PAGES = sorted(
    name
    for name in {str(page.relative_to(DOCS)) for page in DOCS.rglob("*.md")} - TESTED_ELSEWHERE
    if CONSOLE.search((DOCS / name).read_text()) and not name.startswith("reference/")  # it shows only excerpts
)


@pytest.fixture
async def machine(tmp_path: Path, page: str) -> AsyncIterator[Machine]:
    """A machine with the page's files, on which the page's `crdtmesh up` runs as the node `cellar`."""
    print(f"logs in {tmp_path}")
    made = Machine.make(tmp_path / "cellar", cluster=tmp_path.name)
    for match in PYTHON.finditer(text_of(page)):
        # Use this test's port for the endpoint.
        text = match["text"].replace("127.0.0.1:9980", f"127.0.0.1:{made.environment['CRDTMESH_GRPC_PORT']}")
        (made.folder / match["name"]).write_text(text)
    (up,) = [line for line, _ in commands(page) if line.startswith(STARTS)] or [STARTS]
    process = await made.start(up)
    try:
        assert process.stdout is not None
        assert b"is ready" in await asyncio.wait_for(process.stdout.readline(), HANG_S)
        yield made
    finally:
        if process.returncode is None:
            process.terminate()
        await asyncio.wait_for(process.communicate(), HANG_S)
    assert 0 == process.returncode


@pytest.mark.parametrize("page", PAGES)
async def test_commands_of_each_guide_print_the_documented_output(machine: Machine, page: str) -> None:
    found = [(line, expected) for line, expected in commands(page) if not line.startswith(STARTS)]
    assert found

    for line, expected in found:
        await check(machine, line, expected)


async def test_program_starts_its_own_embedded_node(tmp_path: Path) -> None:
    made = Machine.make(tmp_path / "home", cluster=tmp_path.name)
    for name in [name for name in made.environment if name.startswith("CRDTMESH_")]:
        del made.environment[name]  # the node would read them as settings
    (program,), ((line, expected),) = (
        PYTHON.finditer((DOCS / "getting-started/installation.md").read_text()),
        commands("getting-started/installation.md"),
    )
    (made.folder / program["name"]).write_text(program["text"])

    assert expected == (await made.run(runnable(line))).splitlines()
    await made.run(f"crdtmesh leave --endpoint unix:{made.folder}/crdtmesh/home/run/node.sock")
