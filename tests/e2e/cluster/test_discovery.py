"""Nodes that find each other by mDNS on loopback, and leave another cluster alone."""

import asyncio
import secrets
from pathlib import Path

import pytest

from crdtmesh.identity.files import write_secret
from crdtmesh.identity.keys import encode_keys
from crdtmesh.sdk.client.client import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted, linked
from tests.e2e.watch import member_states, status


async def test_three_nodes_find_each_other_by_mdns_and_ignore_another_cluster(nodes: Nodes, tmp_path: Path) -> None:
    stranger = LocalNode("stranger", tmp_path, cluster=f"{nodes.cluster}-other", arguments=("--discovery", "mdns"))
    nodes.started.append(stranger)
    names = ("a", "b", "c")

    *found, _ = await asyncio.gather(*(nodes.start(name, "--discovery", "mdns") for name in names), stranger.start())
    own = [node for node in found if node is not None]

    async def met() -> bool:
        return all([await member_states(node) == dict.fromkeys(names, "alive") for node in own])

    assert await eventually(met)
    assert {"stranger": "alive"} == await member_states(stranger)


@pytest.mark.long
async def test_name_conflict_is_reported_to_both_nodes(nodes: Nodes, tmp_path: Path) -> None:
    first = await nodes.start("same")
    (tmp_path / "other").mkdir()
    arguments = ("--join", first.gossip, "--discovery", "static")
    second = LocalNode("same", tmp_path / "other", cluster=nodes.cluster, arguments=arguments)
    nodes.started.append(second)
    await second.start()

    async def told() -> bool:
        return all([any("--name" in warning for warning in (await status(node)).warnings) for node in (first, second)])

    assert await eventually(told)
    assert {"same": "alive"} == await member_states(first)
    await asyncio.sleep(1.0)
    assert 2 > first.log_path.read_text().count("member.name_conflict")


async def test_node_that_takes_the_place_of_a_dead_one_of_its_name_is_no_conflict(nodes: Nodes, tmp_path: Path) -> None:
    watcher = await nodes.start("a")
    first = await nodes.start("same", join=watcher)
    assert await eventually(lambda: linked([watcher, first]))
    await first.kill()
    (tmp_path / "other").mkdir()
    arguments = ("--join", watcher.gossip, "--discovery", "static")
    second = LocalNode("same", tmp_path / "other", cluster=nodes.cluster, arguments=arguments)
    nodes.started.append(second)
    await second.start()

    assert await eventually(lambda: linked([watcher, second]), timeout_s=40)

    async def quiet() -> bool:
        found = [await status(node) for node in (watcher, second)]
        return not any("--name" in warning for each in found for warning in each.warnings)

    assert await eventually(quiet, timeout_s=10)
    assert [] == [node.name for node in (watcher, second) if "member.name_conflict" in node.log_path.read_text()]


async def test_gossip_key_mismatch_is_reported_to_both_nodes(nodes: Nodes, tmp_path: Path) -> None:
    files = [tmp_path / name for name in ("first.keys", "second.keys")]
    for file in files:
        write_secret(file, encode_keys([secrets.token_bytes(32)]))
    first = await nodes.start("a", "--gossip-keys", str(files[0]))
    second = await nodes.start("b", "--gossip-keys", str(files[1]), join=first)

    async def told() -> bool:
        said = [(await status(node)).warnings for node in (first, second)]
        return all(any("different gossip keys" in warning for warning in warnings) for warnings in said)

    assert await eventually(told)


async def test_nodes_find_each_other_over_ipv6(nodes: Nodes) -> None:
    first = await nodes.start("a", "--bind", "::1", actors=True)
    second = await nodes.start("b", "--bind", "::1", join=first)

    assert await eventually(lambda: linked([first, second]))
    assert await eventually(lambda: hosted([first]))
    async with Client(second.grpc) as client:
        assert "x" == await client.invoke("test", "echo", "echo", "x")
