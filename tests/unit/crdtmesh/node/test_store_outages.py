"""When a node whose store does not work steps aside, and what its announcement means to its peers."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.node.members.membership import Membership
from crdtmesh.node.mesh_tag import MeshTag
from crdtmesh.node.security.security import NodeSecurity
from crdtmesh.node.store_outages import Health

WORKING = MeshTag(cluster="c", start_id=bytes(16), link_port=1, grpc_port=2)
OUT = replace(WORKING, is_read_only=True, has_store_outage=True)


def checked(peers, *, silent_s=0.0, refusal="", linked="b"):
    """Returns how a node treats its callers, and whether it announces an outage."""
    engine, gossip = Mock(), Mock(peer_tags=lambda: peers)
    engine.replica.lease.linked_peers.return_value = linked
    health = Health("a", engine, SimpleNamespace(silent_s=silent_s, refusal=refusal), gossip, lambda _: None)
    health.check(0.0)
    return health.fitness, gossip.set_store_outage.call_args.kwargs["is_announced"]


@pytest.mark.parametrize(
    ("silent_s", "is_out", "is_announced", "is_aside"),
    [(1.9, False, False, False), (2, True, False, False), (5, True, True, False), (7, True, True, True)],
)
async def test_node_with_a_silent_store_steps_aside_in_stages(silent_s, is_out, is_announced, is_aside):
    fitness, has_announced = checked({"b": WORKING}, silent_s=silent_s)
    assert is_out == fitness.is_out
    assert is_announced == has_announced
    assert is_aside == fitness.is_aside
    assert is_aside == bool(fitness.refusal)


@pytest.mark.parametrize(("peers", "linked"), [({}, ""), ({"b": OUT}, "b"), ({"b": WORKING}, "")])
async def test_requests_wait_for_a_silent_store_if_no_peer_can_serve_them(peers, linked):
    fitness, _ = checked(peers, silent_s=60, linked=linked)
    assert fitness.is_out
    assert not fitness.refusal


@pytest.mark.parametrize("peers", [{}, {"b": WORKING}])
async def test_refused_write_counts_at_once(peers):
    fitness, is_announced = checked(peers, refusal="disk is full")
    assert "node a cannot write to its store: disk is full" == fitness.refusal
    assert is_announced
    assert bool(peers) == fitness.is_aside


async def test_announced_outage_moves_no_work_while_it_may_be_shared(tmp_path):
    config = NodeConfig(name="a", identity_dir=tmp_path, data_dir=tmp_path, gossip_port=0, discovery="none")
    tag = MeshTag(cluster="c", start_id=bytes(16), link_port=1, grpc_port=2)
    node = Membership(config, tag, NodeSecurity(config), on_change=lambda: None)
    await node.start()

    node.set_store_outage(is_announced=True, may_be_shared=True)
    assert {"a"} == node.unable()
    assert set() == node.read_only()
    node.set_store_outage(is_announced=True, may_be_shared=False)
    assert {"a"} == node.read_only()
    node.set_store_outage(is_announced=False, may_be_shared=False)
    assert set() == node.unable()
    node.went_read_only()
    node.set_store_outage(is_announced=True, may_be_shared=True)
    assert {"a"} == node.read_only(), "a store that has failed will not recover with the others"
    await node.aclose()
