"""The holds that this node has recently dropped from opaque states, because their work had ended (`state.held_ids`).

An attempt of that work may still be in flight: a partition can delay a pipe, forward or nested call until another node
has taken the work over and finished it. previous release: until the upgrade gate latches, a busy state's later ids
displace that call's id from the window within seconds, so it would be applied again.

The holds are kept in memory, because each write of a state carries all of its ids. If the state moves to another node,
or this node restarts, `late_attempts` refuses the call, but only if its sender had lost its lease before sending it.
"""

from collections import OrderedDict
from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_MS
from crdtmesh.runtime.state.held_ids import Hold
from crdtmesh.runtime.state.state_lineage import id_hash

RELEASED_MAX: Final = 32_768
"""About 7 MB. Even at 2,000 calls a second, a hold then outlasts the ten seconds after which a silent link closes."""


class ReleasedHolds:
    """Remembers each hold for the rest of its id's deduplication window, so a later task may still reuse the id."""

    def __init__(self) -> None:
        self._until_ms: OrderedDict[bytes, int] = OrderedDict()

    def add(self, key: EntryKey, now_ms: int, hold: Hold) -> None:
        """Records a hold that a write has dropped, and forgets the oldest that are expired or surplus."""
        known = self._until_ms
        known[_name(key, hold.owner, hold.id_hash)] = hold.made_ms + OPERATION_ID_MS
        while known and (len(known) > RELEASED_MAX or next(iter(known.values())) <= now_ms):
            known.popitem(last=False)

    def has(self, key: EntryKey, owner: bytes, operation_id: str, now_ms: int) -> bool:
        """Whether a state has applied this id for work that has ended since."""
        return self._until_ms.get(_name(key, owner, id_hash(operation_id)), 0) > now_ms


def _name(key: EntryKey, owner: bytes, hashed: bytes) -> bytes:
    return owner + hashed + key.key.encode()
