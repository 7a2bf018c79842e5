"""The life cycle of claimed stores."""

from __future__ import annotations

from crdtmesh.engine.engine import Engine
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.node.voting.voters import Voters
from crdtmesh.persistence.node_files import POOL_RESTORED, node_names_in


async def finish_restore(storage: NodeStorage, engine: Engine, voters: Voters) -> None:
    """Makes the first node of a restored pool the successor of the pool's voters, whose stores `restore` has deleted.

    Call it before the node has links.
    """
    record = storage.store.read_file(POOL_RESTORED)
    if record is not None:
        voters.succeed(node_names_in(record))
        await engine.flushed()  # the store writes in order, so the new lists are stored before the record is deleted
        storage.store.write_file(POOL_RESTORED, None, wait=False)
