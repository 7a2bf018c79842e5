"""Runs the suite in `sdks/conformance` against the Python SDK."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.sdks import vectors
from tests.sdks.driver import passes


def test_the_vectors_are_what_the_library_computes() -> None:
    assert vectors.text() == vectors.FILE.read_text(), "run python -m tests.sdks.vectors"


async def test_the_python_sdk_passes_every_case(tmp_path: Path) -> None:
    assert [] == await passes([sys.executable, "-m", "tests.sdks.python_program"], tmp_path)
