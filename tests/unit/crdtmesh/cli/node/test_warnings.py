"""`crdtmesh warnings` accepts an event name, a part of one, or a whole pasted log line."""

import pytest
from click.testing import CliRunner

from crdtmesh.cli.node.warnings import command
from crdtmesh.errors import ConfigError


@pytest.mark.parametrize(
    "line", [["storage.failed"], ["storage"], ["2026-01-01", "ERROR", "storage.failed", "error='disk full'"]]
)
def test_an_event_is_explained_however_it_is_named(line: list[str]) -> None:
    shown = CliRunner().invoke(command, line).output

    assert shown.startswith("storage.failed\n  The disk refused a write.")
    assert "](" not in shown


def test_an_unknown_event_is_an_error() -> None:
    with pytest.raises(ConfigError, match=r"'nonsense'"):
        CliRunner().invoke(command, ["nonsense"], catch_exceptions=False)
