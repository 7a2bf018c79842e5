"""`crdtmesh new` derives valid names and overwrites nothing. `tests/e2e/test_installing.py` runs a project."""

import json
import tomllib
from pathlib import Path

import pytest
from click.testing import CliRunner

from crdtmesh.cli.actors.new import command
from crdtmesh.cli.node import controller
from crdtmesh.errors import ConfigError


def new(folder: Path | str) -> dict:
    return json.loads(CliRunner().invoke(command, [str(folder), "--format", "json"], catch_exceptions=False).stdout)


@pytest.mark.parametrize(
    ("typed", "name"),
    [("My Café", "my-cafe"), ("a/b_c/", "b-c"), ("queue", "queue-app"), ("class", "class-app"), ("no", "no")],
)
def test_name_is_made_valid_for_python_and_kubernetes(tmp_path: Path, typed: str, name: str) -> None:
    folder = tmp_path / typed
    assert name == new(folder)["system"]
    assert name == tomllib.loads((folder / "pyproject.toml").read_text())["project"]["name"]
    assert (folder / name.replace("-", "_") / "actors.py").is_file()
    rendered = CliRunner().invoke(controller.command, ["render", str(folder / "actorhost.yaml")])
    assert 0 == rendered.exit_code, rendered.output
    assert f"example.com/{name}:0.1.0" in rendered.stdout


def test_empty_current_folder_is_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "inn").mkdir()
    monkeypatch.chdir(tmp_path / "inn")
    assert "inn.actors:system" == new(".")["actors"]


@pytest.mark.parametrize(
    ("typed", "message"),
    [(".", "not empty"), ("notes", "Not a directory"), ("42", "Latin letter"), ("x" * 49, "at most 48")],
)
def test_refusal_changes_nothing(tmp_path: Path, typed: str, message: str) -> None:
    (tmp_path / "notes").write_text("mine")
    with pytest.raises(ConfigError, match=message):
        new(tmp_path / typed)
    assert {"notes": "mine"} == {path.name: path.read_text() for path in tmp_path.iterdir()}
