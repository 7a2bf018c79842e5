"""Simulated disk that loses unsynced writes in a crash, behind the `Store` protocol of the real store.

`SimulatedDisk` survives crashes; `SimulatedStore` is one process's handle on it. As in the real store, one transaction
runs at a time, and everything queued meanwhile forms the next. A crash keeps the synced data and either all or nothing
of the transaction in flight, which may be on disk although it was never acknowledged.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from crdtmesh.persistence.base import Completion, Loaded, StoreMeta, StoreWrite
from crdtmesh.persistence.errors import CorruptRecord, StoreInUse
from crdtmesh.persistence.meta_checks import check_meta
from crdtmesh.persistence.threaded import COMMIT_S
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from crdtmesh.testing.cluster.world.shapes import DiskShape
from crdtmesh.testing.cluster.world.store_image import StoreImage

# Probability that the transaction in flight at a crash is complete on disk.
IN_FLIGHT_SURVIVES: Final = 0.5
# Probability that the transaction in flight at a crash is partly written: half of the cases in which it is lost.
IN_FLIGHT_TORN: Final = 0.25


@dataclass(slots=True)
class SimulatedDisk:
    """The disk of one node.

    Attributes:
        shape: the disk's current latency and error rate; replaced when the faults end.
        image: the synced data.
        files: the node's small files, by name.
        meta: the owning node and cluster, once a store was opened on the disk.
        is_locked: a store has it open.
        is_full: every write fails.
        slow: called with the duration of each slow transaction.
    """

    scheduler: Scheduler
    rng: random.Random
    counts: Counter[str]
    shape: DiskShape
    image: StoreImage = field(default_factory=StoreImage)
    files: dict[str, bytes | None] = field(default_factory=dict)
    meta: StoreMeta | None = None
    is_locked: bool = False
    is_full: bool = False
    slow: Callable[[int], None] | None = None
    _corrupted: bytes | None = None

    def sync_ns(self) -> int:
        """How long the next transaction takes."""
        shape = self.shape
        delay_ns = self.rng.randint(shape.sync_ns_min, shape.sync_ns_max)
        if self.rng.random() < shape.slow:
            self.counts["sync_slow"] += 1
            delay_ns = self.rng.randint(delay_ns, shape.slow_ns_max)
            if self.slow is not None:
                self.slow(delay_ns)
        return delay_ns

    def sync_error(self) -> str | None:
        """Draws the error of the current transaction; None if it succeeds."""
        if self.is_full:
            self.counts["disk_full_write"] += 1
            return "simulated disk is full"
        if self.rng.random() >= self.shape.error:
            return None
        self.counts["sync_error"] += 1
        return "simulated I/O error"

    def copy_of(self, other: SimulatedDisk) -> None:
        """Replaces the contents with a copy of another disk, including any corruption."""
        self.image = StoreImage(dict(other.image.state), list(other.image.log))
        self.files = dict(other.files)
        self.meta = other.meta
        self._corrupted = other._corrupted

    def flip_bit(self) -> bool:
        """Flips one bit of one row, which invalidates its checksum. Returns False if there are no rows."""
        rows: list[bytes] = [*self.image.state, *self.image.log]
        if not rows:
            return False
        number = self.rng.randrange(len(rows))
        if number < len(self.image.state):
            key = rows[number]
            self._corrupted = self.image.state[key] = _flipped(self.image.state[key], self.rng)
        else:
            index = number - len(self.image.state)
            self._corrupted = self.image.log[index] = _flipped(self.image.log[index], self.rng)
        return True

    def check(self) -> None:
        """Compares all rows with their checksums.

        Raises:
            CorruptRecord: a row does not match its checksum.
        """
        if self._corrupted is not None and (
            self._corrupted in self.image.log or self._corrupted in self.image.state.values()
        ):
            raise CorruptRecord("a row's checksum is wrong; restore a backup")


class SimulatedStore:
    """One process's store on a `SimulatedDisk`; see `Store` for the guarantees of its methods."""

    def __init__(self, *, node: str, cluster: str, completion: Completion, disk: SimulatedDisk) -> None:
        self._node = node
        self._cluster = cluster
        self._completion = completion
        self._disk = disk
        self._queue: list[tuple[int, Sequence[StoreWrite]]] = []
        self._in_flight: list[tuple[int, Sequence[StoreWrite]]] = []
        self._failure: str | None = None
        self._is_open = False
        self._began_ns = 0
        # While commits are held back: the error with which the disk refuses them, or "" if it hangs.
        self._held: str | None = None
        self.is_stuck = False

    def read_file(self, name: str) -> bytes | None:
        """Returns one of the node's small files, or None if there is none."""
        return self._disk.files.get(name)

    def write_file(self, name: str, data: bytes | None, *, wait: bool = True) -> None:
        """Replaces or deletes a small file at once."""
        del wait
        self._disk.files[name] = data

    def hold(self, *, error: str) -> None:
        """Lets no transaction finish until `release`. `is_stuck` is set once one should have."""
        self._held = error

    def release(self) -> None:
        """Lets transactions finish again."""
        was_stuck, self.is_stuck, self._held = self.is_stuck, False, None
        if was_stuck:
            self._finish(self._in_flight)

    @property
    def silent_s(self) -> float:
        """The time by which the transaction in flight is overdue."""
        running_s = (self._disk.scheduler.now_ns - self._began_ns) / SECOND_NS
        return max(0.0, running_s - COMMIT_S) if self._in_flight else 0.0

    @property
    def refusal(self) -> str:
        """Why the store has failed, or the disk refuses the transaction in flight; empty otherwise."""
        return self._failure or (self._held if self.is_stuck else None) or ""

    def open(self) -> StoreMeta:
        """Locks the disk and checks that it belongs to this node and cluster."""
        disk = self._disk
        if disk.is_locked:
            raise StoreInUse("the disk is in use by another store; close that one first")
        check_meta(disk.meta, node=self._node, cluster=self._cluster, where="the disk")
        meta = StoreMeta(node=self._node, cluster=self._cluster, is_fresh=disk.meta is None)
        if disk.meta is None:
            disk.meta = StoreMeta(node=self._node, cluster=self._cluster)
        disk.is_locked = self._is_open = True
        return meta

    def load(self) -> Iterator[Loaded]:
        """Returns the state rows by key, followed by the log."""
        self._disk.check()
        return self._disk.image.load()

    def write(self, seq: int, records: Sequence[StoreWrite]) -> None:
        """Queues a commit group. Its completion is reported after its transaction is synced."""
        self._queue.append((seq, records))
        if not self._in_flight:
            self._begin()

    def close(self) -> None:
        """Writes what is queued at once and releases the disk."""
        if self._is_open:
            if self._failure is None:
                for _, records in [*self._in_flight, *self._queue]:
                    self._disk.image.apply(records)
            self._release()

    def crash(self) -> None:
        """Simulates a crash: nothing more is written and no completion is reported."""
        disk = self._disk
        if self._in_flight and self._failure is None:
            fate = disk.rng.random()
            if fate < IN_FLIGHT_SURVIVES:
                for _, records in self._in_flight:
                    disk.image.apply(records)
            else:
                # The transaction is missing or torn. A torn transaction fails its checksum and is discarded.
                if fate > 1 - IN_FLIGHT_TORN:
                    disk.counts["torn_write"] += 1
                self._queue += self._in_flight
        if self._queue:
            disk.counts["unsynced_lost"] += len(self._queue)
        self._release()

    def _release(self) -> None:
        self._queue.clear()
        self._in_flight = []
        self._is_open = False
        self._disk.is_locked = False

    def _begin(self) -> None:
        self._in_flight, self._queue = self._queue, []
        self._began_ns = self._disk.scheduler.now_ns
        self._disk.scheduler.after(self._disk.sync_ns(), partial(self._finish, self._in_flight))

    def _finish(self, transaction: list[tuple[int, Sequence[StoreWrite]]]) -> None:
        if self._in_flight is not transaction or not self._is_open:
            return  # the store crashed or was closed meanwhile
        if self._held is not None:
            self.is_stuck = True
            return
        if self._failure is None:
            self._failure = self._disk.sync_error()
        if self._failure is None:
            for _, records in transaction:
                self._disk.image.apply(records)
        self._in_flight = []
        if self._queue:
            self._begin()
        if self._failure is None:
            self._completion(transaction[-1][0], None)
            return
        for seq, _ in transaction:
            self._completion(seq, self._failure)


def _flipped(data: bytes, rng: random.Random) -> bytes:
    changed = bytearray(data or b"\0")
    changed[rng.randrange(len(changed))] ^= 1 << rng.randrange(8)
    return bytes(changed)
