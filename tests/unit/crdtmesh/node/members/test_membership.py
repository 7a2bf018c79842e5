"""How a node's settings configure its gossip agent."""

import asyncio
import dataclasses
import resource
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

import gossip
from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.links.errors import CloseReason
from crdtmesh.node.members import membership, own_address
from crdtmesh.node.members.membership import Membership, _agent_config
from crdtmesh.node.mesh_tag import MeshTag
from crdtmesh.node.security.security import NodeSecurity
from tests.preconditions import require_multicast
from tests.waits import HANG_S

TAG = MeshTag(cluster="c", start_id=bytes(16), link_port=1, grpc_port=2)


def made(keyring: gossip.Keyring | None = None, **settings: Any) -> gossip.AgentConfig:
    return _agent_config(NodeConfig(name="a", identity_dir=Path("/nowhere"), **settings), TAG, keyring)


def test_sealed_packets_are_bound_to_the_clusters_name_and_plain_ones_have_no_label() -> None:
    keyring = gossip.Keyring([bytes(32)])

    assert ("home", keyring) == ((found := made(keyring, cluster="home").swim).label, found.keyring)
    assert ("", None) == ((found := made(cluster="home").swim).label, found.keyring)


def test_another_label_or_none_can_be_set_for_sealed_packets() -> None:
    keyring = gossip.Keyring([bytes(32)])

    assert ["", "of-all"] == [made(keyring, gossip_label=label).swim.label for label in ("", "of-all")]


def test_members_may_be_confined_to_networks() -> None:
    assert ("10.0.0.0/8", "fd00::/8") == made(gossip_allow=("10.0.0.0/8", "fd00::/8")).swim.networks_allowed
    with pytest.raises(ConfigError, match="network"):
        made(gossip_allow=("10.0.0.0/99",))


async def test_a_node_that_finds_nobody_by_multicast_warns_of_it(tmp_path: Path) -> None:
    require_multicast()
    config = NodeConfig(name="a", identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0)
    node = Membership(config, TAG, NodeSecurity(config), on_change=lambda: None)
    await node.start()
    assert [] == node.warnings((), linked=())
    (discovery,) = (each for each in node._discoveries if isinstance(each, gossip.MdnsDiscovery))
    discovery.trouble = "nothing can be sent"

    assert ["nothing can be sent"] == node.warnings((), linked=())
    await node.aclose()


async def test_node_announces_itself_again_if_a_peer_expects_an_earlier_run(tmp_path: Path) -> None:
    config = NodeConfig(name="a", identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0, discovery="none")
    node = Membership(config, TAG, NodeSecurity(config), on_change=lambda: None)
    await node.start()
    node.link_down("b", CloseReason.LOST, heard_ns=1)
    assert 1 == node.members({})[0].incarnation
    node.link_down("b", CloseReason.UNEXPECTED_PEER, heard_ns=1)
    assert 2 == node.members({})[0].incarnation
    await node.aclose()
    node.link_down("b", CloseReason.UNEXPECTED_PEER, heard_ns=1)  # a closed node reports nothing


async def test_agents_of_serf_are_not_counted_as_nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config = NodeConfig(name="a", identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0, discovery="none")
    node = Membership(config, TAG, NodeSecurity(config), on_change=lambda: None)
    await node.start()
    (own,) = node._agent.members()
    agent = dataclasses.replace(own, name=gossip.NodeName("serf"), meta=b"")
    monkeypatch.setattr(node._agent, "members", lambda: [own, agent])

    assert {"alive": 1} == node.states()
    await node.aclose()


@pytest.mark.slow
async def test_members_say_when_they_were_last_heard(tmp_path: Path) -> None:
    nodes: list[Membership] = []
    met = asyncio.Event()

    def changed() -> None:
        if nodes[0].peers():
            met.set()

    for name in ("a", "b"):
        join = tuple(node.address for node in nodes)
        config = NodeConfig(
            name=name, identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0, discovery="none", join=join
        )
        nodes.append(Membership(config, TAG, NodeSecurity(config), on_change=changed))
        await nodes[-1].start()
    await asyncio.wait_for(met.wait(), HANG_S)

    begun_ms = time.time_ns() // 1_000_000
    nodes[0].link_down("b", CloseReason.LOST, heard_ns=time.monotonic_ns())
    assert [True, True] == [each.heard_at_ms >= begun_ms - 1 for each in nodes[0].members({})]
    for node in nodes:
        await node.aclose()


async def test_own_address_check_survives_too_many_open_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership, "ADDRESS_CHECK_S", 0)
    config = NodeConfig(name="a", identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0, discovery="none")
    node = Membership(config, TAG, NodeSecurity(config), on_change=lambda: None)
    await node.start()
    node.follow_address(AsyncMock())
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, before[1]))
    try:
        for _ in range(5):
            await asyncio.sleep(0)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)

    assert "own address" in {task.get_name() for task in asyncio.all_tasks()}
    await node.aclose()


async def test_failed_background_task_is_logged_at_once_and_does_not_prevent_the_leave(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(own_address.OwnAddress, "best", lambda *_, **__: 1 / 0)
    config = NodeConfig(name="a", identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0, discovery="none")
    node = Membership(config, TAG, NodeSecurity(config), on_change=lambda: None)
    await node.start()
    node.follow_address(AsyncMock())
    await asyncio.sleep(0.01)
    logged = caplog.text
    await node.aclose()

    assert "task.failed" in logged
    assert "ZeroDivisionError" in logged
    assert ["left"] == [member.state for member in node.members({})]


async def test_mdns_is_retried_if_its_restart_at_a_new_address_failed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    announced: list[str] = []
    warnings: list[list[str]] = []
    restarted = asyncio.Event()

    async def start(self: gossip.MdnsDiscovery, announcement: gossip.Announcement, on_candidate: Any) -> None:
        announced.append(announcement.endpoint.host)
        if len(announced) in (2, 3):
            raise gossip.GossipError("no such interface")
        if len(announced) == 4:
            warnings.append(node.warnings((), linked=()))
            restarted.set()

    monkeypatch.setattr(gossip.MdnsDiscovery, "start", start)
    monkeypatch.setattr(membership, "OWN_CHECK_S", 0)
    monkeypatch.setattr(own_address, "guess_address", lambda version: "127.0.0.1")
    monkeypatch.setattr(own_address.OwnAddress, "best", lambda *_, **__: "127.0.0.2")
    config = NodeConfig(
        name="a", identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0, bind="0.0.0.0", insecure=True
    )
    node = Membership(config, TAG, NodeSecurity(config), on_change=lambda: None)
    await node.start()
    node.follow_address(AsyncMock())
    try:
        await asyncio.wait_for(restarted.wait(), HANG_S)
        for _ in range(10):
            await asyncio.sleep(0)

        assert ["127.0.0.1", "127.0.0.2", "127.0.0.2", "127.0.0.2"] == announced
        assert [[True]] == [["no such interface" in each for each in shown] for shown in warnings]
        assert [] == node.warnings((), linked=())
    finally:
        await node.aclose()


async def test_missing_links_are_announced_only_once_they_stop_changing(tmp_path: Path) -> None:
    config = NodeConfig(name="a", identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0, discovery="none")
    node = Membership(config, TAG, NodeSecurity(config), on_change=lambda: None)
    await node.start()
    tags = {name: dataclasses.replace(TAG, start_id=name.encode() * 16) for name in "bcde"}
    present = [(SimpleNamespace(name=name, state=gossip.MemberState.ALIVE), tag) for name, tag in tags.items()]
    node._present = lambda: iter(present)
    announced = []
    for linked in ("", "b", "bc", "bcd", "bcd", "bcde"):
        node._share_missing_links(linked)
        announced.append(node._tag.unlinked)
    await node.aclose()
    assert [(), (), (), (), (tags["e"].short_id,), ()] == announced
