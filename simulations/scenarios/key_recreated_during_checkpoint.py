"""A key is deleted, trimmed from the index and recreated, and the node crashes during the next checkpoint.

The deleted entry's row stays on disk until that checkpoint ends, because the stored index refers to its number. When
the key was recreated under another number, the checkpoint wrote a second row for it, and after a crash the node
rejected its own disk. The old row must also not resurrect deleted data: if the key is recreated after the checkpoint
began, the log that records the deletion is truncated when the checkpoint ends.
"""

import random

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.options import SECOND_NS, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Persist
from crdtmesh.replication.replica import Replica
from crdtmesh.testing.cluster.world.store_image import StoreImage

BASKET = EntryKey("shop", "basket", "ORSet")
PRICE = EntryKey("shop", "price", "LWWRegister")
WALL_MS = 1_750_000_000_000
OPTIONS = ReplicationOptions(
    shards=1, checkpoint_log_rows=6, checkpoint_slice_entries=1, trim_runs_min=1, trim_interval_ns=SECOND_NS
)


class _Node:
    """A replica without peers. Each update is synced at once, and then recovery from the disk is checked."""

    def __init__(self) -> None:
        self._disk = StoreImage()
        self._now_ns = 0
        self._starts = 0
        self._replica = self._start()
        self.problems: list[str] = []

    def update(self, key: EntryKey, operation: str, argument: str) -> bool:
        """Applies one update in its own commit group. Returns True if a checkpoint is still running."""
        self._replica.update(key, [Operation(operation, (argument,))], ticket=None, wall_ms=WALL_MS)
        for output in self._replica.take_outgoing():
            if isinstance(output, Persist):
                self._disk.apply(output.records)
                self._replica.persisted(output.seq, now_ns=self._now_ns)
        self._replica.take_events()
        self._compare()
        return self._replica._event_writer.checkpoints.is_running

    def write(self, *, until_running: bool) -> None:
        """Updates something else until a checkpoint begins, or ends."""
        number = 0
        while self.update(PRICE, "set", f"price {number}") is not until_running:
            number += 1

    def forget(self) -> None:
        """Trims the index by age, which also drops empty entries."""
        for _ in range(2):
            self._now_ns += 2 * OPTIONS.index_age_ns
            self._replica.tick(now_ns=self._now_ns, wall_ms=WALL_MS)
        # Skip the checkpoint that follows a deletion. A node does not start one within a minute of the last either.
        self._replica._event_writer.erasures.take_due(is_running=False)

    def _start(self) -> Replica:
        self._starts += 1
        replica_id = self._starts.to_bytes(16, "big")
        rng = random.Random(self._starts)
        replica = Replica(OPTIONS, node="a", replica_id=replica_id, rng=rng, now_ns=self._now_ns, wall_ms=WALL_MS)
        replica.load(self._disk.load())
        return replica

    def _compare(self) -> None:
        try:
            found = _basket(self._start())
        except CorruptRecord as error:
            self.problems.append(f"after start {self._starts}: refuses its own disk: {error}")
            return
        if found != _basket(self._replica):
            self.problems.append(f"after start {self._starts}: {found!r}, expected {_basket(self._replica)!r}")


def _basket(replica: Replica) -> object:
    view = replica.read(BASKET)
    return None if view is None else view.value()


def _forgetful() -> _Node:
    """Returns a node whose last checkpoint has a set that was since emptied and trimmed from the index."""
    node = _Node()
    node.update(BASKET, "add", "milk")
    node.write(until_running=True)
    node.write(until_running=False)
    node.update(BASKET, "remove", "milk")
    node.forget()
    return node


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    before = _forgetful()
    before.update(BASKET, "add", "eggs")
    before.write(until_running=True)
    before.write(until_running=False)
    after = _forgetful()
    after.write(until_running=True)
    after.update(BASKET, "add", "eggs")
    after.write(until_running=False)
    return [
        f"recreated {when} a checkpoint began: {problem}"
        for when, node in (("before", before), ("after", after))
        for problem in node.problems
    ]
