"""What `test_counter_rights` shares with other tests."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.engine.engine import Engine
from crdtmesh.links.frames import Channel
from crdtmesh.persistence.base import StoreWrite
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.wire import values
from tests.unit.crdtmesh.replication.mesh import after_load

KEY = EntryKey("shops", "stock", "BoundedCounter")

Deliver = Callable[[tuple[str, str], Callable[[], None]], object]


def at_once(link: tuple[str, str], arrive: Callable[[], None]) -> None:
    asyncio.get_running_loop().call_soon(arrive)


def engines(*names: str, deliver: Deliver = at_once, options: ReplicationOptions | None = None) -> dict[str, Engine]:
    """Engines with linked peers and disks that answer at once."""
    made: dict[str, Engine] = {}
    for number, name in enumerate(names, 1):
        replica = after_load(
            Replica(
                options or ReplicationOptions(),
                node=name,
                replica_id=bytes([number]) * 16,
                rng=random.Random(1),
                now_ns=0,
                wall_ms=1_000,
            )
        )
        runtime = Runtime(
            RuntimeOptions(),
            placement=Placement(name, b"key"),
            replica=replica,
            encode_state=lambda kind, value: values.value_from_plain(kind, value).SerializeToString(),
            now_ns=0,
        )
        runtime.upgrade.latch()

        def write(seq: int, records: Sequence[StoreWrite], name: str = name) -> None:
            asyncio.get_running_loop().call_soon(lambda: made[name].persisted(seq, None))

        def send(peer: str, channel: Channel, payload: bytes, name: str = name) -> bool:
            deliver((name, peer), lambda: made[peer].peer_message(name, channel, payload))
            return True

        made[name] = Engine(replica, runtime, write=write, send=send)
    for name, engine in made.items():
        for peer in made:
            if peer != name:
                engine.peer_up(peer)
    return made


def change(engine: Engine, key: EntryKey, operation: str, amount: int) -> None:
    engine.replica.update(key, [Operation(operation, (amount,))], ticket=None, wall_ms=1_000)
