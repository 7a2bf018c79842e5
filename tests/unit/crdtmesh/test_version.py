from pathlib import Path

import pytest
from click.testing import CliRunner

from crdtmesh import version
from crdtmesh.cli.main import cli


def test_the_version_says_which_cores_run() -> None:
    found = CliRunner().invoke(cli, ["--version"]).output
    assert f"crdtmesh, version {version.__version__} ({version.cores()})\n" == found


def test_cores_are_compiled_where_an_extension_is_beside_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(version, "__file__", str(tmp_path / "version.py"))
    (tmp_path / "crdts" / "core").mkdir(parents=True)
    (tmp_path / "crdts" / "core" / "context.py").touch()
    assert "plain cores" == version.cores()
    (tmp_path / "crdts" / "core" / "context.cpython-311-x86_64-linux-gnu.so").touch()
    assert "compiled cores" == version.cores()
