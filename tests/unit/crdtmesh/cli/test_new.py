"""`crdtmesh new` derives valid names and overwrites nothing. `e2e/deployment/test_installing.py` runs a project."""

import json
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from crdtmesh.cli.actors import sdk_copies
from crdtmesh.cli.actors.new import command
from crdtmesh.cli.node import controller
from crdtmesh.errors import ConfigError


@pytest.fixture(autouse=True)
def _empty_wheel(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("crdtmesh.cli.actors.new.own_wheel", lambda: ("crdtmesh-1-py3-none-any.whl", b""))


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


def test_unit_is_that_of_the_manual_with_the_actors_of_the_project(tmp_path: Path) -> None:
    new(tmp_path / "inn")
    for file, own in [("crdtmesh.service", ["#", "Description", "ExecStart"]), ("crdtmesh.sysusers", [])]:
        made = (tmp_path / "inn" / "deploy" / file).read_text().splitlines()
        documented = (Path(__file__).parents[4] / "deploy" / "systemd" / file).read_text().splitlines()
        changed = [line for line, other in zip(made, documented, strict=True) if line != other]
        assert own == [line.split()[0].partition("=")[0] for line in changed]
    assert "up --bind 0.0.0.0 --actors inn.actors:system\n" in (tmp_path / "inn/deploy/crdtmesh.service").read_text()


def test_empty_current_folder_is_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "inn").mkdir()
    monkeypatch.chdir(tmp_path / "inn")
    assert "inn.actors:system" == new(".")["actors"]


@pytest.mark.parametrize(
    ("typed", "message"),
    [(".", "not empty"), ("notes", "Not a directory"), ("42", "Latin letter"), ("x" * 49, "at most 48")]
    + [(name, "installed package") for name in ("Click", "grpc", "grpcio", "google", "gossip", "typing-extensions")],
)
def test_refusal_changes_nothing(tmp_path: Path, typed: str, message: str) -> None:
    (tmp_path / "notes").write_text("mine")
    with pytest.raises(ConfigError, match=message):
        new(tmp_path / typed)
    assert {"notes": "mine"} == {path.name: path.read_text() for path in tmp_path.iterdir()}


def test_python_contract_is_refused_without_its_tools(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sdk_copies.metadata, "distributions", lambda name: [])
    ran = CliRunner().invoke(command, [str(tmp_path / "inn"), "--contract"])
    assert "pip install googleapis" in str(ran.exception)
    assert [] == [*tmp_path.iterdir()]


def test_sdk_comes_from_the_checkout_that_pip_recorded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    checkout = Path(__file__).parents[4]
    installed = SimpleNamespace(read_text=lambda _: json.dumps({"url": checkout.as_uri()}))
    monkeypatch.setattr(sdk_copies, "__file__", str(tmp_path / "crdtmesh/cli/actors/sdk_copies.py"))
    monkeypatch.setattr(sdk_copies.metadata, "distributions", lambda name: [installed])
    assert checkout == sdk_copies.find_checkout(None)


def test_folder_that_is_no_checkout_is_refused(tmp_path: Path) -> None:
    ran = CliRunner().invoke(command, [str(tmp_path / "inn"), "--language", "Go", "--checkout", str(tmp_path)])
    assert f"{tmp_path} is not one" in str(ran.exception)
    assert [] == [*tmp_path.iterdir()]
