"""How `crdtmesh up` handles signals."""

import subprocess
import sys

import pytest

from crdtmesh.cli.node import up
from crdtmesh.config.settings import NodeConfig


@pytest.mark.parametrize(("mode", "is_qualified"), [("sync", False), ("interval(50)", True), ("none", True)])
def test_second_ctrl_c_warns_of_keys_without_sync_durability(mode, is_qualified, monkeypatch, capfd):
    monkeypatch.setattr("crdtmesh.cli.node.up.goes_with_node", lambda _: False)
    monkeypatch.setattr(up.os, "_exit", sys.exit)

    with pytest.raises(SystemExit):
        up._end_now(NodeConfig(name="a", durability=(f"cache/*={mode}",)))

    said = capfd.readouterr().err
    assert "what was acknowledged is on disk" in said
    assert is_qualified == ("except" in said)


@pytest.mark.slow
def test_sighup_does_not_kill_a_node_that_is_still_importing(tmp_path):
    # The default action is restored first, because the tests may run under `nohup`.
    program = (
        "import signal, sys; from crdtmesh.cli.node import up; signal.signal(signal.SIGHUP, signal.SIG_DFL); "
        "up.load_node = lambda: (signal.raise_signal(signal.SIGHUP), sys.exit(7)); up.command()"
    )

    assert 7 == subprocess.run([sys.executable, "-c", program, "--data-dir", tmp_path], check=False).returncode
