"""An element is removed and added again, and the node dies within the next checkpoint.

A slice of the checkpoint had written the row of the set, which was then newer than the contexts beside it, so the next
start applied the log to it once more. That brought the mark of the removal back, and the add behind it, which had taken
it away the first time, found its own dot there and looked no further: an acknowledged element was gone on this node,
which had applied the same as the others. Sets that keep marks of removals under names of their own were concerned.
"""

import random

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.persistence.base import StoreImage
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.replication.replica import Replica

SETS = (EntryKey("shop", "basket", "RWSet"), EntryKey("shop", "gone", "TwoPhaseSet"))
WALL_MS = 1_750_000_000_000
OPTIONS = ReplicationOptions(shards=1, checkpoint_log_rows=6, checkpoint_slice_entries=1)


def _started(disk: StoreImage, number: int) -> Replica:
    rng = random.Random(number)
    replica = Replica(OPTIONS, node="a", replica_id=bytes([number]) * 16, rng=rng, now_ns=0, wall_ms=WALL_MS)
    replica.load(disk.load())
    return replica


def run() -> list[str]:
    """What went wrong; nothing if all is well."""
    disk = StoreImage()
    replica = _started(disk, 1)
    problems = []
    for number in range(2, 40):
        key, name = SETS[number % 2], ("add", "remove", "add")[number // 2 % 3]
        replica.update(key, [Operation(name, (f"item {number // 6}",))], ticket=None, wall_ms=WALL_MS)
        for output in replica.take_outgoing():
            if isinstance(output, Persist):
                disk.apply(output.records)
                replica.persisted(output.seq, now_ns=0)
        # What a start after a crash at this moment would find.
        if _started(disk, number).digest("shop") != replica.digest("shop"):
            problems.append(f"after update {number - 1} the disk holds something else than was written")
    return problems
