"""The members that have no link to this node, and when each was last heard.

Gossip forgets a member after a while, and a restarted node has never seen it. The names therefore come from the
replicated member lists, and the times are kept in one of the node's auxiliary files.
"""

import asyncio
import contextlib
import json
from collections.abc import Callable, Collection, Sequence
from typing import Final

from crdtmesh.persistence.node_files import LAST_HEARD, NodeFiles
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import Member

# How often the times of linked members are stored. After a crash, a time is too early by at most this much.
STORE_INTERVAL_S: Final = 300.0
# Members that come or go at about the same time cause only one write.
_STORE_DELAY_S: Final = 1.0


class AbsentMembers:
    """Completes gossip's member table.

    Args:
        table: returns gossip's member table.
        enrolled: returns the voters, non-voters and joining nodes that have neither left nor been removed.
    """

    def __init__(
        self, node: str, files: NodeFiles, table: Callable[[], list[Member]], enrolled: Callable[[], Collection[str]]
    ) -> None:
        self._node = node
        self._files = files
        self._table = table
        self._enrolled = enrolled
        self._changed = asyncio.Event()
        self._heard_ms: dict[str, int] = {}
        with contextlib.suppress(OSError, ValueError, TypeError, AttributeError):  # the times are then unknown
            stored = json.loads(files.read(LAST_HEARD) or b"{}")
            self._heard_ms = {name: at_ms for name, at_ms in stored.items() if type(at_ms) is int and at_ms > 0}

    def members(self) -> Sequence[Member]:
        """Returns the member table, with a row for each member that gossip does not know."""
        rows = {member.name: member for member in self._table()}
        for name in {*self._enrolled()} - {self._node}:
            row = rows.setdefault(name, Member(name=name, state="absent"))
            row.absent = not row.linked
            row.heard_at_ms = row.heard_at_ms or self._heard_ms.get(name, 0)
        return [rows[name] for name in sorted(rows)]

    def changed(self) -> None:
        """Schedules a write, because a member has come or gone."""
        self._changed.set()

    async def run(self) -> None:
        """Keeps the stored times up to date until it is cancelled."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(STORE_INTERVAL_S):
                    await self._changed.wait()
            await asyncio.sleep(_STORE_DELAY_S)
            self._changed.clear()
            await self.store()

    async def store(self) -> None:
        """Stores the times if they have changed. A failure is ignored, because they are only shown."""
        heard_ms = {row.name: row.heard_at_ms for row in self.members() if row.heard_at_ms and row.name != self._node}
        if heard_ms != self._heard_ms:
            self._heard_ms = heard_ms
            with contextlib.suppress(OSError):
                await asyncio.to_thread(self._files.write, LAST_HEARD, json.dumps(heard_ms).encode(), wait=False)
