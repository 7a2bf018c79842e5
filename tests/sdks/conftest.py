"""Packages of the SDKs, as their users install them."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.sdks.programs import install_package, make_go_module
from tests.sdks.toolchains import require


@pytest.fixture(scope="session")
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
    make_go_module(folder)
    return folder
