"""Gives simulated nodes the recovery, handover and freeing of bounded-counter rights, wired as in `node.Node`."""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from crdtmesh.engine.ports import CommitLost
from crdtmesh.node.departure import heirs
from crdtmesh.node.rights import counter_rights
from crdtmesh.node.rights.own_rights import NeverCopied, OwnRights
from crdtmesh.node.rights.stranded_rights import StrandedRights
from crdtmesh.node.voting.voters import Voters
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from simulations.world.node import SimulatedNode

DRAIN_TIMEOUT_S: Final = 5.0


class NodeRights:
    """The rights of one process. Create it on the node's loop.

    Args:
        earlier: the earlier runs of the node's disk, oldest first.
        never_copied: the setting `disk_never_copied`.
    """

    def __init__(self, node: SimulatedNode, earlier: Sequence[bytes], *, never_copied: bool) -> None:
        self._node = node
        self.voters = Voters(node.name, node.replica, wall_ms=node.wall_ms)
        runs = [run.hex() for run in earlier]
        self.stranded = StrandedRights(
            node.engine,
            node.name,
            node.start_id,
            runs,
            enrolled=self.voters.enrolled,
            starts=lambda: {name: tag.start_id.hex() for name, tag in node.gossip.present().items()},
            wall_ms=node.wall_ms,
        )
        promise = NeverCopied(node.name, earlier) if never_copied else None
        self._own = OwnRights(runs, node.engine, promise=promise, on_lost=self.stranded.disown)
        self._node_changed = node.engine.hooks.changed
        node.engine.hooks.changed = self._changed
        self._own.started()
        self.stranded.start()

    def _changed(self, key: EntryKey) -> None:
        self._node_changed(key)
        self.stranded.changed(key)
        if key.type_name == "BoundedCounter":
            self._own.changed(key)

    async def stop(self) -> None:
        """Drains the node and hands over its rights, as at a SIGTERM."""
        node = self._node
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_TIMEOUT_S):
                await node.engine.drain()
        await node.chooser.hand_over()
        staying = heirs(self.voters, sorted(node.gossip.present().keys() - {node.name}))
        is_voter = node.name in self.voters.of(MESH_SYSTEM) or (node.votes and self.voters.is_limited)
        await counter_rights.transfer_rights(node.engine, staying, wall_ms=node.wall_ms(), will_return=is_voter)
        with contextlib.suppress(CommitLost):
            await node.engine.committed()
