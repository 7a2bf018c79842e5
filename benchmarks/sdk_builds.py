"""Builds the Go and TypeScript programs of `sdk_clients`."""

from __future__ import annotations

import shlex
import subprocess
import sys
from pathlib import Path
from typing import Final

from benchmarks.processes import ROOT, ChildFailed

_CLIENTS: Final = Path(__file__).with_name("sdk_clients")


def build_go(folder: Path, name: str) -> list[str]:
    """Builds a Go program of `sdk_clients` into a folder, and returns its command."""
    _build(ROOT / "sdks" / "go", "go", "build", "-o", str(folder / name), str(_CLIENTS / f"{name}.go"))
    return [str(folder / name)]


def build_typescript(_folder: Path, name: str) -> list[str]:
    """Builds the TypeScript SDK, and returns the command of a program of `sdk_clients`."""
    sdk = ROOT / "sdks" / "typescript"
    if not (sdk / "node_modules").exists():
        _build(sdk, "npm", "ci", "--prefer-offline", "--no-audit", "--no-fund")
    _build(sdk, "npm", "run", "--silent", "build")
    return ["node", str(_CLIENTS / f"{name}.mjs")]


def _build(folder: Path, *command: str) -> None:
    if status := subprocess.run(command, cwd=folder, stdout=sys.stderr, check=False).returncode:
        raise ChildFailed(f"{shlex.join(command)}: ended with status {status}")
