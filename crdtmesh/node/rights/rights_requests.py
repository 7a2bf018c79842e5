"""Requests for bounded-counter rights in a mesh with nodes of 0.2.0, which lack `runtime.messaging.rights_exchange`.

The request is a replicated entry of `_mesh`, so it needs no direct link. Each node that holds rights of the counter
transfers half of them, rounded up. For example, n0 holds all rights to a stock of 10. `decrement 1` at n1 is rejected,
n0 transfers 5, and the next attempt at n1 succeeds.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import Final

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.counters.counter_bounded import BOUNDED_COUNTER
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.engine.engine import Engine
from crdtmesh.node.rights.own_rights import OwnRights
from crdtmesh.observability import logs
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.definition import MESH_SYSTEM

_LOG: Final = logging.getLogger(__name__)

_PREFIX: Final = "rights-wanted\x1f"

# Minimum interval between requests for one counter, however often a caller retries.
PAUSE_S: Final = 0.2
# Maximum number of counters for which the time of the last request is remembered.
ASKED_MAX: Final = 4_096


class RightsRequests:
    """Sends this node's requests for bounded-counter rights, and serves the requests of other nodes.

    Args:
        own: recovers the rights of this node's earlier runs; each request also triggers it.
    """

    def __init__(self, engine: Engine, own: OwnRights, *, wall_ms: Callable[[], int]) -> None:
        self._engine = engine
        self._own = own
        self._wall_ms = wall_ms
        self._asked: dict[EntryKey, float] = {}
        self._count = 0

    def ask(self, key: EntryKey) -> None:
        """Requests rights for a counter whose update was rejected for lack of them, at most once per `PAUSE_S`."""
        self._own.want()
        if self._engine.runtime.gate.is_open:
            return
        now_s = time.monotonic()
        if now_s - self._asked.get(key, -PAUSE_S) < PAUSE_S:
            return
        if len(self._asked) >= ASKED_MAX:
            self._asked.clear()
        self._asked[key] = now_s
        self._count += 1  # repeating the previous value would not count as a change
        request = f"{self._engine.replica.replica_id.hex()} {self._count}"
        self._update(EntryKey(MESH_SYSTEM, f"{_PREFIX}{key.system}\x1f{key.key}", "LWWRegister"), "set", request)

    def changed(self, key: EntryKey) -> None:
        """Handles a changed entry, which may be a counter or a request."""
        if key.type_name == BOUNDED_COUNTER.name:
            self._own.changed(key)
        elif key.system == MESH_SYSTEM and key.key.startswith(_PREFIX):
            self._serve(key)

    def _serve(self, key: EntryKey) -> None:
        """Transfers half of this node's rights to a counter if the request is another node's."""
        view = self._engine.replica.read(key)
        request = None if view is None else view.value()
        system, _, name = key.key.removeprefix(_PREFIX).partition("\x1f")
        counter = EntryKey(system, name, BOUNDED_COUNTER.name)
        own = self._engine.replica.replica_id.hex()
        if not isinstance(request, str) or request.startswith(own):
            return
        held = self._engine.replica.read(counter)
        value = None if held is None else held.value()
        amount = value["rights"].get(own, 0) if isinstance(value, dict) else 0
        if amount > 0:
            self._update(counter, "transfer", request.split(" ")[0], (amount + 1) // 2)

    def _update(self, key: EntryKey, operation: str, *arguments: str | int) -> None:
        try:
            self._engine.replica.update(key, [Operation(operation, arguments)], ticket=None, wall_ms=self._wall_ms())
        except (CrdtError, ReplicationError) as error:
            logs.event(_LOG, logging.WARNING, "rights.not_requested", key=key_text(key.key), reason=str(error))
        self._engine.wake()
