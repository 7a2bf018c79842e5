"""The SDKs' packages and conformance programs, built as their users build them."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from tests.sdks.toolchains import SDKS, run

TYPESCRIPT: Final = SDKS / "typescript"


def install_package(project: Path) -> None:
    """Makes a project with the npm package in it, from a clean install of what the lock file names."""
    run("npm", "ci", "--prefer-offline", "--no-audit", "--no-fund", folder=TYPESCRIPT)
    shutil.rmtree(TYPESCRIPT / "dist", ignore_errors=True)
    packed = run("npm", "pack", "--silent", "--pack-destination", str(project), folder=TYPESCRIPT).split()[-1]
    (project / "package.json").write_text('{"type": "module"}')
    run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund", f"./{packed}", folder=project)


def build_go(folder: Path) -> list[str]:
    """Builds the program in Go; its command."""
    run("go", "build", "-o", str(folder / "program"), "./internal/conformance", folder=SDKS / "go")
    return [str(folder / "program")]


def copy_typescript(project: Path) -> list[str]:
    """Puts the program in TypeScript into a project with the package; its command."""
    shutil.copy(TYPESCRIPT / "test" / "program.js", project)
    return ["node", str(project / "program.js")]
