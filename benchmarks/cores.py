"""The production replica and runtime of one node, driven in this process without I/O.

Shared by the benchmarks that measure only the cores. The benchmark decides when disk writes complete.
"""

from __future__ import annotations

import random
from typing import Final

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Changed, Persist, TicketEvent
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.messages import CallerId, HostId, Outgoing
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.registry.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.runtime.turns.state_access import StateEncoder

CALLER: Final = CallerId(1)
HOST: Final = HostId(1)

_ROUND_NS: Final = 1_000_000


class Cores:
    """The replica and runtime of one node. `encode_state` encodes a state's value for callers; see `Runtime`."""

    def __init__(self, encode_state: StateEncoder) -> None:
        self._now_ns = 0
        self._persisted = 0
        self.replica = Replica(
            ReplicationOptions(), node="node", replica_id=bytes(16), rng=random.Random(1), now_ns=0, wall_ms=1
        )
        self.replica.load(())
        self.runtime = Runtime(
            RuntimeOptions(),
            placement=Placement("node", b"benchmarks"),
            replica=self.replica,
            encode_state=encode_state,
            now_ns=0,
        )

    def later(self) -> Runtime:
        """Advances the time by a millisecond and returns the runtime."""
        self._now_ns += _ROUND_NS
        return self.runtime.at(self._now_ns, self._now_ns // 1_000_000)

    def work(self) -> Outgoing:
        """Runs one loop iteration, as the engine does."""
        replica, runtime = self.replica, self.runtime
        replica.tick(now_ns=self._now_ns, wall_ms=self._now_ns // 1_000_000)
        self._events()
        runtime.tick(now_ns=self._now_ns, wall_ms=self._now_ns // 1_000_000)
        runtime.seal()
        for output in replica.take_outgoing():
            if isinstance(output, Persist):
                self._persisted = output.seq
        self._events()
        outgoing = runtime.take_outgoing()
        runtime.next_deadline_ns()
        replica.next_deadline_ns()
        return outgoing

    def persist(self) -> None:
        """Completes all pending disk writes."""
        self.replica.persisted(self._persisted, now_ns=self._now_ns)

    def _events(self) -> None:
        for event in self.replica.take_events():
            if isinstance(event, Changed):
                self.runtime.state_changed(event.key, event.touched, event.version)
            elif isinstance(event, TicketEvent):
                self.runtime.answered(event)
