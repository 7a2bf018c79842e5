"""What `test_engine` shares with other tests."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.engine.engine import Engine
from crdtmesh.links.frames import Channel
from crdtmesh.persistence.base import StoreWrite
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update
from crdtmesh.runtime.messages import ReplyColumns
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from tests.unit.crdtmesh.replication.mesh import after_load

KEY = EntryKey("shops", "stock", "PNCounter")


class Bench:
    """An engine that records its writes, its messages and its replies."""

    def __init__(self, clock_ns: Callable[[], int] = time.monotonic_ns) -> None:
        replica = after_load(
            Replica(ReplicationOptions(), node="a", replica_id=bytes(16), rng=random.Random(1), now_ns=0, wall_ms=1_000)
        )
        runtime = Runtime(
            RuntimeOptions(),
            placement=Placement("a", b"key"),
            replica=replica,
            encode_state=lambda name, value: repr(value).encode(),
            now_ns=0,
        )
        runtime.upgrade.latch()
        self.written: list[int] = []
        self.sent: list[tuple[str, Channel]] = []
        self.takes = True
        self.replies: list[tuple[int, str, bytes]] = []
        self.failures: list[int] = []
        self.engine = Engine(replica, runtime, write=self._write, send=self._send, clock_ns=clock_ns)

    def deliver_replies(self, columns: ReplyColumns) -> None:
        self.replies += zip(columns.ids, columns.type_urls, columns.payloads, strict=True)
        self.failures += [failure.id for failure in columns.failures]

    def update(self, amount: int, number: int = 1) -> None:
        caller = self.engine.open_caller(self)
        self.engine.woken().update(caller, number, Update(KEY, (Operation("increment", (amount,)),)))

    def _write(self, seq: int, records: Sequence[StoreWrite]) -> None:
        self.written.append(seq)

    def _send(self, peer: str, channel: Channel, payload: bytes) -> bool:
        self.sent.append((peer, channel))
        return self.takes
