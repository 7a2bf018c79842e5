"""Drawn values pass from each writer to each reader of tables and streams. Python's own comparison is the right answer.

All seeds share one node, one Go program and one TypeScript program. `make values FIRST=720001 COUNT=2000` runs others.
"""

import asyncio
import os
import shutil
from collections import Counter
from pathlib import Path

import pytest

from tests.e2e.conftest import nodes
from tests.sdks.generated_values.drawing import LATER_WRITERS, WRITERS, draw
from tests.sdks.generated_values.interfaces import Interfaces
from tests.sdks.generated_values.readers import Readers
from tests.sdks.toolchains import run

__all__ = ["nodes"]

PROGRAMS = Path(__file__).with_name("generated_values")
FIXED_SEEDS = range(1, 33)
FIRST = int(os.environ.get("VALUES_FIRST") or FIXED_SEEDS.start)
SEEDS = range(FIRST, FIRST + int(os.environ.get("VALUES_COUNT") or len(FIXED_SEEDS)))


@pytest.fixture
def programs(typescript, go_module):
    shutil.copy(PROGRAMS / "main.go", go_module)
    run("go", "build", "-o", "program", "main.go", folder=go_module)
    script = shutil.copy(PROGRAMS / "main.js", typescript / "generated-values.js")
    return {"go": [go_module / "program"], "typescript": ["node", script]}


def failures_of(at, case):
    """Yields the name of each step that fails, with its error."""
    readers = Readers(at, case)
    for name in ("write", *Readers.NAMES):
        try:
            getattr(readers, name)()
        except (Exception, pytest.fail.Exception) as error:
            yield name, f"seed {case.seed}, written by {[each for each, _ in case.parts]}: {error!r:.700}"
            if name == "write":
                return


async def test_each_reader_returns_what_each_writer_wrote(programs, nodes, tmp_path):
    node = await nodes.start("a")

    def run_seeds():
        with Interfaces(node, programs, tmp_path) as at:
            return [failure for seed in SEEDS for failure in failures_of(at, draw(seed))]

    failures = await asyncio.to_thread(run_seeds)

    counts = Counter(name for name, _ in failures)
    firsts = {name: [message for each, message in failures if each == name][:3] for name in counts}
    assert not counts, "\n".join(f"{name} ({counts[name]}): {line}" for name in firsts for line in firsts[name])


def test_fixed_seeds_have_each_writer_and_each_rare_step():
    cases = [*map(draw, FIXED_SEEDS)]

    assert {*WRITERS} == {case.parts[0][0] for case in cases if case.is_evolved}
    assert {*WRITERS} == {case.parts[1][0] for case in cases}
    assert {*LATER_WRITERS} == {case.parts[1][0] for case in cases if case.is_evolved}
    assert any(case.untyped for case in cases)
    assert any(case.has_typo for case in cases)
