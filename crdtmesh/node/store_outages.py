"""Announces that this node has lost its database, so that its peers take over its actors and durable work.

If the database itself is down, all nodes announce an outage, and they recover a moment apart. The first to recover
would then take over the running jobs of the others. A node therefore ignores the outages of its peers during its own
outage, and for a while after it.
"""

from __future__ import annotations

import asyncio
from typing import Final

from crdtmesh.node.data.storage import OUTAGE_S, WATCH_PERIOD_S
from crdtmesh.node.members.membership import Membership
from crdtmesh.persistence.sql.connection import CONNECT_TIMEOUT_S
from crdtmesh.persistence.threaded import ThreadedStore

ANNOUNCE_AFTER_S: Final = 5.0
"""A shorter outage moves no work. Peers need about as long to declare a killed node dead."""

RECOVERY_S: Final = 2.0 * CONNECT_TIMEOUT_S
"""The time that peers get to recover from a shared outage. Their last attempt to connect may have to time out first."""


async def announce_outages(store: ThreadedStore, membership: Membership) -> None:
    """Runs until it is cancelled, or the store has failed."""
    clock = asyncio.get_running_loop().time
    shared_until_s = float("-inf")
    while store.failure is None:
        silent_s = store.silent_s
        if silent_s >= OUTAGE_S:
            shared_until_s = clock() + RECOVERY_S
        membership.set_store_outage(is_announced=silent_s >= ANNOUNCE_AFTER_S, may_be_shared=clock() < shared_until_s)
        await asyncio.sleep(WATCH_PERIOD_S)
