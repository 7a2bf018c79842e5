"""What the announcement of a database outage means to the nodes that see it."""

from crdtmesh.config.settings import NodeConfig
from crdtmesh.node.members.membership import Membership
from crdtmesh.node.mesh_tag import MeshTag
from crdtmesh.node.security.security import NodeSecurity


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
    await node.aclose()
