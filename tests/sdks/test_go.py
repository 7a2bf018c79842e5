"""The Go SDK: its own checks, the conformance suite, and its guide from another module."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest

from tests.sdks.driver import passes
from tests.sdks.programs import build_go
from tests.sdks.toolchains import ROOT, SDKS, require, run, stale

GO = SDKS / "go"


@pytest.fixture(autouse=True)
def _toolchain() -> None:
    require("go")


def test_formatter_vet_and_unit_tests_pass() -> None:
    assert "" == run("gofmt", "-l", ".", folder=GO)
    run("go", "vet", "./...", folder=GO)
    run("go", "test", "-vet=off", "./...", folder=GO)


def test_the_generated_code_is_fresh(tmp_path: Path) -> None:
    assert [] == stale("go", tmp_path)


def test_the_manual_makes_code_that_can_be_built(go_module: Path, tmp_path: Path) -> None:
    """Services are excluded, because their generator is not part of the SDK."""
    tools = tmp_path / "tools"
    tools.mkdir()
    run("go", "build", "-o", str(tools / "protoc-gen-go"), "google.golang.org/protobuf/cmd/protoc-gen-go", folder=GO)
    (tools / "protoc").write_text(f'#!/bin/sh\nexec "{sys.executable}" -m grpc_tools.protoc "$@"\n')
    (tools / "protoc").chmod(0o755)
    run("go", "mod", "edit", "-module", "example.com/shop", folder=go_module)
    shutil.copytree(ROOT / "proto", go_module / "proto")
    recipe = (ROOT / "sdks" / "wire.md").read_text().split("\n## Generating code\n")[1].split("```\n")[1]
    recipe = recipe.replace(" --go-grpc_out=$OPTIONS:.", "")

    run("bash", "-ec", f'PATH="{tools}:$PATH"\n{recipe}', folder=go_module)

    run("go", "build", "./mesh", folder=go_module)


async def test_the_go_sdk_passes_every_case(tmp_path: Path) -> None:
    assert [] == await passes(build_go(tmp_path), tmp_path)
