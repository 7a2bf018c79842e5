"""Runs the suite in `sdks/conformance` against the Python SDK."""

from __future__ import annotations

import sys
from pathlib import Path

from tests.sdks import nested_vectors, vectors
from tests.sdks.driver import passes


def test_the_vectors_are_what_the_library_computes() -> None:
    assert vectors.text() == vectors.FILE.read_text(), "run python -m tests.sdks.vectors"


def test_ids_of_nested_calls_have_not_changed() -> None:
    assert nested_vectors.FILE.read_text() == nested_vectors.text()


async def test_the_python_sdk_passes_every_case(tmp_path: Path) -> None:
    assert [] == await passes([sys.executable, "-m", "tests.sdks.python_program"], tmp_path)
