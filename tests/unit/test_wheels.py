"""Which wheels a release has."""

import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def test_there_is_a_wheel_for_each_python_that_the_project_names(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(ROOT / "scripts"))
    import wheels

    named = [f"Programming Language :: Python :: {version}" for version in ("3", "3.11", "3.12")]
    assert ["3.11", "3.12"] == wheels.supported(f"[project]\nclassifiers = {named}")
    assert wheels.interpreter("{}.{}".format(*sys.version_info)) is not None
    assert wheels.interpreter("3.99") is None
