"""Packages of the SDKs, as their users install them."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from crdtmesh.version import __version__
from tests.sdks.programs import install_package
from tests.sdks.toolchains import SDKS, require, run


@pytest.fixture(scope="module")
def typescript(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A project with the npm package in it."""
    require("npm")
    project = tmp_path_factory.mktemp("typescript")
    install_package(project)
    return project


@pytest.fixture
def go_module(tmp_path: Path) -> Path:
    """A module that requires the one of the Go SDK."""
    require("go")
    folder = tmp_path / "home-go"
    folder.mkdir()
    run("go", "mod", "init", "home", folder=folder)
    run(
        *("go", "mod", "edit", "-require", f"example.com/crdtmesh@v{__version__}"),
        *("-replace", f"example.com/crdtmesh={SDKS / 'go'}"),
        folder=folder,
    )
    shutil.copy(SDKS / "go" / "go.sum", folder)
    return folder
