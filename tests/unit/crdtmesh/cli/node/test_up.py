"""What a node says about its data when a second Ctrl-C ends it."""

import sys

import pytest

from crdtmesh.cli.node import up
from crdtmesh.config.settings import NodeConfig


@pytest.mark.parametrize(("mode", "is_qualified"), [("sync", False), ("interval(50)", True), ("none", True)])
def test_second_ctrl_c_warns_of_keys_without_sync_durability(mode, is_qualified, monkeypatch, capfd):
    monkeypatch.setattr("crdtmesh.node.data.location.goes_with_node", lambda _: False)
    monkeypatch.setattr(up.os, "_exit", sys.exit)

    with pytest.raises(SystemExit):
        up._end_now(NodeConfig(name="a", durability=(f"cache/*={mode}",)))

    said = capfd.readouterr().err
    assert "what was acknowledged is on disk" in said
    assert is_qualified == ("except" in said)
