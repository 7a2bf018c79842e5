"""What `test_guide` shares with other tests."""

import asyncio
import re
import shlex
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from tests.e2e.machine import Machine
from tests.waits import HANG_S

DOCS = Path(__file__).parents[3] / "docs"
PYTHON = re.compile(r"[Ss]ave this as `(?P<name>\w+\.py)`:\n\n```python\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
CONSOLE = re.compile(r"^```console\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
STARTS = "crdtmesh up "
# These commands only read. They are repeated until they agree, because effects and replication are asynchronous.
READS = tuple(f"crdtmesh {name}" for name in ("state get", "sql", "history", "members", "status"))
# Pages that continue the example of another page, and are tested with it.
CONTINUATIONS = {"guides/actors.md": ("guides/instances.md",)}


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
