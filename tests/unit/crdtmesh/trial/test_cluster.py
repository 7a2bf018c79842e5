"""The nodes of a trial cluster, as its web UI shows them."""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path

from crdtmesh.config.sources import load, settings_file
from crdtmesh.trial.cluster import Cluster, TrialNode


async def test_externally_killed_node_is_down_and_does_not_block_the_end_of_a_trial(tmp_path: Path) -> None:
    node = TrialNode("north", tmp_path, cluster="trial")
    process = node._process = await asyncio.create_subprocess_exec("sleep", "60", start_new_session=True)
    node.condition = "running"
    await node.run_at("slow")
    assert "slow" == str(node.condition)
    process.kill()
    await process.wait()
    assert "down" == str(node.condition)
    await node.end(kindly=True)


class SleepingNode(TrialNode):
    """A fake node process that reports ready and then does nothing."""

    def _command(self) -> list[str]:
        ready = json.dumps(dict.fromkeys(("grpc", "gossip", "links", "http", "uds", "http_uds"), "127.0.0.1:1"))
        return [sys.executable, "-c", f"import time; print('{ready}', flush=True); time.sleep(60)"]


async def test_a_node_may_be_started_and_killed_again_while_it_still_ends(tmp_path: Path) -> None:
    node = SleepingNode("north", tmp_path, cluster="trial")
    await node.start_cut({})
    first = node.pid

    await asyncio.gather(node.end(kindly=False), node.end(kindly=False), node.start_cut({}))

    assert "running" == str(node.condition)
    assert first != node.pid
    assert node._control is not None
    assert -1 != node._control.fileno()
    await node.end(kindly=False)
    assert "down" == str(node.condition)


def test_trial_node_ignores_the_settings_of_a_real_node(tmp_path, monkeypatch) -> None:
    (tmp_path / "crdtmesh.toml").write_text('store = "postgresql://shop@127.0.0.1/real"')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PROXY_ACTOR_SYSTEM_NAME", "real")
    environment = Cluster(tmp_path, 3).nodes["north"]._environment
    monkeypatch.setattr("os.environ", environment)
    config = load(file=settings_file(), environment=environment)

    assert (None, load().system) == (config.database, config.system)
