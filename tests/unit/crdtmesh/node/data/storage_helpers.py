"""What `test_storage` shares with other tests."""

from crdtmesh.node.cores import make_replica
from crdtmesh.node.data.storage import NodeStorage


async def opened(config):
    storage = NodeStorage(config)
    await storage.open(lambda seq, error: None)
    storage.load(make_replica(config))
    return storage
