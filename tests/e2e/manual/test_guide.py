"""The manual's code and commands run as written and print the documented output."""

import asyncio
import re
import shlex
import sys
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from tests.e2e.machine import Machine
from tests.waits import HANG_S

DOCS = Path(__file__).parents[3] / "docs"
PYTHON = re.compile(r"[Ss]ave this as `(?P<name>\w+\.py)`:\n\n```python\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
CONSOLE = re.compile(r"^```console\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
STARTS = "crdtmesh up "
# These commands only read. They are repeated until they agree, because effects and replication are asynchronous.
READS = tuple(f"crdtmesh {name}" for name in ("state get", "sql", "history", "members", "status"))
TESTED_ELSEWHERE = {"getting-started/installation.md", "getting-started/tutorial.md", "guides/recipes.md"}
# Pages that continue the example of another page, and are tested with it.
CONTINUATIONS = {"guides/actors.md": ("guides/instances.md", "guides/calling.md")}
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


async def check(machine: Machine, line: str, expected: list[str]) -> None:
    """Runs a command of the manual and compares its output with the manual's."""
    if "pytest" in line:  # embedded nodes in those tests would read the variables as settings
        kept = {name: value for name, value in machine.environment.items() if not name.startswith("CRDTMESH_")}
        machine = Machine(machine.folder, kept)
    is_read = line.startswith(READS) or line == "crdtmesh calls"
    deadline = time.monotonic() + (HANG_S if is_read else 0)
    is_error = bool(expected) and expected[0].startswith("error: ")
    log = machine.folder / "log"
    log.touch()
    while True:
        logged = log.stat().st_size
        process = await machine.start_quickly(runnable(line))
        printed = (await asyncio.wait_for(process.stdout.read(), HANG_S)).decode().splitlines()
        await process.wait()
        if is_error:
            printed = [each for each in log.read_bytes()[logged:].decode().splitlines() if each.startswith("error: ")]
        if process.returncode == int(is_error) and agree(expected, printed):
            return
        assert time.monotonic() < deadline, (line, expected, printed, log.read_text()[-2000:])
        await asyncio.sleep(0.2)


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


def text_of(page: str) -> str:
    return "".join((DOCS / name).read_text() for name in (page, *CONTINUATIONS.get(page, ())))


def commands(page: str) -> Iterator[tuple[str, list[str]]]:
    """Extracts each command of a page with its expected output. `...` matches any lines."""
    for block in CONSOLE.finditer(text_of(page)):
        for part in re.split(r"^\$ ", block["text"], flags=re.MULTILINE)[1:]:
            line, *expected = part.splitlines()
            yield line, expected


def runnable(line: str) -> str:
    """Adapts a command of the manual to use the current Python interpreter."""
    program, *arguments = shlex.split(line)
    return shlex.join([sys.executable, *arguments]) if program == "python" else line


def agree(expected: list[str], printed: list[str]) -> bool:
    """Whether a command printed what the manual shows. `...` is any text in a line, or alone any number of lines."""
    if expected == ["..."]:
        return bool(printed)
    lines = ("(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + "\n" for line in expected)
    return re.fullmatch("".join(lines), "".join(f"{line}\n" for line in printed)) is not None
