"""A setting below a table gives a warning, and the node's settings stay as they were."""

import pytest
from click.testing import CliRunner

from crdtmesh.cli.main import cli
from crdtmesh.config.misplaced_settings import misplaced_settings


@pytest.mark.parametrize("table", ["ttl", "ttl.shop", "durability", "types", "remote"])
def test_setting_below_a_table_is_named_with_that_table(tmp_path, table):
    file = tmp_path / "crdtmesh.toml"
    file.write_text(f'name = "north"\n[{table}]\n"draft-?" = "7d"\nexpected_nodes = 3\n', encoding="utf-8-sig")

    (warning,) = misplaced_settings(file)

    assert f"expected_nodes is below [{table}]" in warning


def test_system_with_the_name_of_a_setting_gives_no_warning(tmp_path):
    (tmp_path / "crdtmesh.toml").write_text('expected_nodes = 3\n[ttl.store]\n"cart/*" = "7d"\n')

    assert [] == misplaced_settings(tmp_path / "crdtmesh.toml")


def test_command_warns_and_still_succeeds(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "crdtmesh.toml").write_text("[ttl]\nexpected_nodes = 3\n")

    result = CliRunner().invoke(cli, ["config", "show"])

    assert 0 == result.exit_code
    assert 'ttl = ["expected_nodes=3"]' in result.stdout
    assert "expected_nodes is below [ttl]" in result.stderr
