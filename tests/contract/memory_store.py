"""An in-memory store, as the reference implementation of the protocol."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from crdtmesh.persistence.base import Completion, Loaded, StoreMeta, StoreWrite
from crdtmesh.persistence.errors import StoreInUse
from crdtmesh.persistence.meta_checks import check_meta
from crdtmesh.testing.cluster.world.store_image import StoreImage


@dataclass(slots=True)
class MemoryDisk:
    """The data that outlives a `MemoryStore`. Pass the same disk to a new store to simulate a restart."""

    image: StoreImage = field(default_factory=StoreImage)
    meta: StoreMeta | None = None
    is_locked: bool = False


class MemoryStore:
    """Keeps commit groups on a `MemoryDisk`. The completion callback is called inside `write`, before it returns."""

    def __init__(self, *, node: str, cluster: str, completion: Completion, disk: MemoryDisk | None = None) -> None:
        self._node = node
        self._cluster = cluster
        self._completion = completion
        self._disk = disk if disk is not None else MemoryDisk()
        self._is_open = False
        self._failure: str | None = None

    def open(self) -> StoreMeta:
        """Locks the disk and checks its owner; see `Store.open`."""
        disk = self._disk
        if disk.is_locked:
            raise StoreInUse("the disk is in use by another store; close that one first")
        check_meta(disk.meta, node=self._node, cluster=self._cluster, where="the disk")
        meta = StoreMeta(node=self._node, cluster=self._cluster, is_fresh=disk.meta is None)
        disk.meta = StoreMeta(node=self._node, cluster=self._cluster)
        disk.is_locked = self._is_open = True
        return meta

    def load(self) -> Iterator[Loaded]:
        """State rows by key, then the log; see `Store.load`."""
        return self._disk.image.load()

    def write(self, seq: int, records: Sequence[StoreWrite]) -> None:
        """Applies the group at once and completes it."""
        if self._failure is None:
            self._disk.image.apply(records)
        self._completion(seq, self._failure)

    def fail(self, reason: str) -> None:
        """Makes every later write fail, as a full disk does."""
        self._failure = reason

    def close(self) -> None:
        """Releases the disk; closing twice is harmless."""
        if self._is_open:
            self._is_open = False
            self._disk.is_locked = False
