"""An element is removed and added again, and the node crashes during the next checkpoint.

The checkpoint had written the set's row, which was newer than the stored contexts, so recovery replayed the log onto
it. That restored the removal's tombstone. The following add found its own dot already present and did not clear the
tombstone, so this node lost an acknowledged element. This affected sets that store tombstones under separate keys.
"""

import random

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.replication.replica import Replica
from crdtmesh.testing.cluster.world.store_image import StoreImage

SETS = (EntryKey("shop", "basket", "RWSet"), EntryKey("shop", "gone", "TwoPhaseSet"))
WALL_MS = 1_750_000_000_000
OPTIONS = ReplicationOptions(shards=1, checkpoint_log_rows=6, checkpoint_slice_entries=1)


def _started(disk: StoreImage, number: int) -> Replica:
    rng = random.Random(number)
    replica = Replica(OPTIONS, node="a", replica_id=bytes([number]) * 16, rng=rng, now_ns=0, wall_ms=WALL_MS)
    replica.load(disk.load())
    return replica


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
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
        # Check what a restart after a crash at this moment would load.
        if _started(disk, number).digest("shop") != replica.digest("shop"):
            problems.append(f"after update {number - 1} the disk differs from what was written")
    return problems
