"""Packages from npm that tests use: installed once, by the versions in `web/package.json`."""

from __future__ import annotations

import fcntl
import shutil
import subprocess
from pathlib import Path
from typing import Final

import pytest

FOLDER: Final = Path(__file__).with_name("web")

needs_node = pytest.mark.skipif(
    shutil.which("node") is None or shutil.which("npm") is None, reason="Node.js is missing; install it with npm"
)


def install() -> None:
    """Installs `web/node_modules` if it does not match `web/package.json`."""
    wanted = (FOLDER / "package.json").read_text()
    seen = FOLDER / "node_modules" / ".package.json"
    with (FOLDER / "package.json").open(encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if seen.exists() and seen.read_text() == wanted:
            return
        command = ("npm", "install", "--no-package-lock", "--no-audit", "--no-fund", "--ignore-scripts")
        subprocess.run(command, cwd=FOLDER, check=True, capture_output=True)
        seen.write_text(wanted)


def node(script: str, *arguments: str | Path) -> str:
    """Runs a script of the folder with Node.js, and returns its output."""
    install()
    done = subprocess.run(
        ["node", script, *map(str, arguments)],
        cwd=FOLDER,
        capture_output=True,
        text=True,
        check=False,
    )
    assert 0 == done.returncode, (done.stdout + done.stderr)[-4_000:]
    return done.stdout
