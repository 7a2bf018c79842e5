"""Packages of the SDKs, as their users install them."""

from __future__ import annotations

import fcntl
import os
import shutil
from pathlib import Path

import pytest

from tests.sdks.programs import install_package, make_go_module
from tests.sdks.toolchains import require


@pytest.fixture(scope="session")
def typescript(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A project with the npm package in it.

    Only the first worker of a parallel run builds the package, because `npm ci` deletes tools that the others use.
    """
    require("npm")
    own = tmp_path_factory.getbasetemp()
    shared = own.parent if "PYTEST_XDIST_WORKER" in os.environ else own
    built = shared / "typescript-built"
    with (shared / "typescript.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not built.exists():
            draft = tmp_path_factory.mktemp("draft")
            install_package(draft)
            draft.rename(built)
    return Path(shutil.copytree(built, own / "typescript", symlinks=True))


@pytest.fixture
def go_module(tmp_path: Path) -> Path:
    """A module that requires the one of the Go SDK."""
    require("go")
    folder = tmp_path / "home-go"
    folder.mkdir()
    make_go_module(folder)
    return folder
