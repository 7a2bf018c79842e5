"""Toolchains of other languages, for the tests of their SDKs."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

ROOT: Final = Path(__file__).parents[2]
SDKS: Final = ROOT / "sdks"

_FENCE: Final = re.compile(
    r"(?:[Ss]ave|and) this as `(?P<name>[\w.]+)`:\n\n```\w+\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL
)


def run(*command: str, folder: Path) -> str:
    """Runs a command and returns its output. If the command fails, the test fails with that output."""
    # Disable cgo and toolchain downloads.
    environment = {**os.environ, "CGO_ENABLED": "0", "GOTOOLCHAIN": "local", "GOFLAGS": "-mod=mod"}
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"  # for `crdtmesh`
    ran = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert 0 == ran.returncode, f"{' '.join(command)}\n{ran.stdout}{ran.stderr}"
    return ran.stdout


def require(program: str) -> None:
    """Skips the test where a language is not installed; with TESTS_REQUIRE_TOOLS=1 that is a failure."""
    if shutil.which(program) is None:
        pytest.skip(f"{program} is not installed")


def save_programs(page: str | Path, folder: Path, address: str) -> None:
    """Saves the programs of a page of the manual, with the address of a node in place of the usual one."""
    for found in _FENCE.finditer((ROOT / "docs" / page).read_text()):
        (folder / found["name"]).write_text(found["text"].replace("127.0.0.1:9980", address))


def stale(language: str, folder: Path) -> list[str]:
    """Returns the generated files of an SDK that differ from the output of `scripts/generate_sdks.py`."""
    run(sys.executable, "scripts/generate_sdks.py", str(folder), language, folder=ROOT)
    return [str(path) for path in _files(folder) if path.read_text() != (SDKS / path.relative_to(folder)).read_text()]


def _files(folder: Path) -> Iterator[Path]:
    found = [path for path in folder.rglob("*") if path.is_file()]
    assert found
    yield from found
