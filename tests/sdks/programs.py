"""The SDKs' packages and conformance programs, built as their users build them."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

import pytest

from tests.sdks.toolchains import SDKS, require, run

TYPESCRIPT: Final = SDKS / "typescript"


def install_package(project: Path) -> None:
    """Builds the npm package from its lock file, and installs it into a new project."""
    run("npm", "ci", "--prefer-offline", "--no-audit", "--no-fund", folder=TYPESCRIPT)
    shutil.rmtree(TYPESCRIPT / "dist", ignore_errors=True)
    packed = run("npm", "pack", "--silent", "--pack-destination", str(project), folder=TYPESCRIPT).split()[-1]
    (project / "package.json").write_text('{"type": "module"}')
    run("npm", "install", "--prefer-offline", "--no-audit", "--no-fund", f"./{packed}", folder=project)


def build_go(folder: Path) -> list[str]:
    """Builds the Go program and returns its command."""
    run("go", "build", "-o", str(folder / "program"), "./internal/conformance", folder=SDKS / "go")
    return [str(folder / "program")]


def copy_typescript(project: Path) -> list[str]:
    """Copies the TypeScript program into a project that has the package, and returns its command."""
    shutil.copy(TYPESCRIPT / "test" / "program.js", project)
    return ["node", str(project / "program.js")]


def make_go_module(folder: Path) -> None:
    """Makes a folder a module that requires the Go SDK."""
    run("go", "mod", "init", "home", folder=folder)
    run(
        *("go", "mod", "edit", "-require", "example.com/crdtmesh@v0.0.0"),
        *("-replace", f"example.com/crdtmesh={SDKS / 'go'}"),
        folder=folder,
    )
    shutil.copy(SDKS / "go" / "go.sum", folder)


def build_source(request: pytest.FixtureRequest, name: str, *, go: str, typescript: str) -> list[str]:
    """Builds a program in the language that a fixture's parameter names, and returns its command."""
    if request.param == "typescript":
        path = request.getfixturevalue("typescript") / f"{name}.js"
        path.write_text(typescript)
        return ["node", str(path)]
    require("go")
    folder = request.getfixturevalue("tmp_path_factory").mktemp(name)
    make_go_module(folder)
    (folder / "main.go").write_text(go)
    run("go", "build", "-o", name, "main.go", folder=folder)
    return [str(folder / name)]
