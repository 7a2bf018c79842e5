"""Tells a site's name from a mistyped one. A mesh has no list of sites, only their receipts in actors' states."""

import asyncio
from typing import Final

from crdtmesh.common.sites import short_hash
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.state.opaque_state import lineage_in
from crdtmesh.runtime.state.receipts import has_caller

# The search only adds a hint, so it must end well before the client's timeout.
_SEARCH_S: Final = 3.0


async def is_unknown_site(replica: Replica, name: str) -> bool:
    """Whether no state has receipts of a site with this name. False if there are too many states to tell."""
    caller = short_hash(name)
    try:
        async with asyncio.timeout(_SEARCH_S):
            for system in list(replica.systems()):
                for key in replica.keys(system, type_name="LWWRegister"):
                    entry = replica.written(key)
                    if entry is not None and has_caller(lineage_in(entry.store).receipts, caller):
                        return False
                    await asyncio.sleep(0)
    except TimeoutError:
        return False
    return True
