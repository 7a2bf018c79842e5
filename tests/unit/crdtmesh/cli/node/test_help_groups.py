"""The help of `up` shows each option once, under a title."""

from click.testing import CliRunner

from crdtmesh.cli.main import cli
from crdtmesh.cli.node.help_groups import GROUPS
from crdtmesh.cli.node.up import command


def test_each_option_of_a_node_belongs_to_one_group() -> None:
    grouped = [name for names in GROUPS.values() for name in names]
    assert sorted([*(param.name or "" for param in command.params), "help"]) == sorted(grouped)


def test_the_groups_stand_in_their_order() -> None:
    shown = CliRunner().invoke(cli, ["up", "--help"]).output
    titles = [line.removesuffix(":") for line in shown.splitlines() if line.endswith(":") and not line.startswith(" ")]
    assert list(GROUPS) == titles
    assert "Options" == titles[0]
