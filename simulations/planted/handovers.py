"""Planted bugs of shard transfers and audits, which the histories in `simulations.handovers` catch."""

from collections.abc import Sequence

from crdtmesh.replication.transfer import lost_parts
from crdtmesh.replication.transfer.receiver import Staging
from crdtmesh.replication.transfer.sender import OutgoingTransfer
from simulations.handovers.histories import history
from simulations.planted.patching import Patch
from simulations.planted.replication import Planted


def keep_buckets_of_which_a_chunk_was_dropped(patch: Patch) -> None:
    """Violates: an interrupted shard transfer keeps a hash bucket only if it has all the bucket's chunks."""

    def resume(self: Staging, earlier: Staging) -> None:
        done = {bucket: each for bucket, each in earlier._done.items() if self._bucket_hashes[bucket] == each}
        self._chunks = [
            chunk
            for chunk in earlier._chunks
            if chunk.stage.buckets and all(bucket in done for bucket in chunk.stage.buckets)
        ]
        kept = {bucket for chunk in self._chunks for bucket in chunk.stage.buckets}
        self._done = {bucket: each for bucket, each in done.items() if bucket in kept}

    def collect(self: OutgoingTransfer) -> tuple[list[int], list[int], list[int]]:
        numbers: list[int] = []
        buckets: list[int] = []
        done: list[int] = []
        size = self._take(self._queue, numbers, 0)
        while not self._queue and self._buckets and size < self._chunk_bytes and (buckets or not numbers):
            bucket, waiting = self._buckets[0]
            buckets.append(bucket)
            size = self._take(waiting, numbers, size)
            if waiting:
                break
            done.append(bucket)
            self._buckets.popleft()
        return numbers, buckets, done

    patch.setattr(Staging, "resume", resume)
    patch.setattr(OutgoingTransfer, "_collect", collect)


def take_what_was_lost_for_removed(patch: Patch) -> None:
    """Violates: if two replicas have applied the same events, an entry that one of them lacks is restored."""
    patch.setattr(lost_parts, "can_detect", lambda shard, low: False)


PLANTED: Sequence[Planted] = (
    Planted(keep_buckets_of_which_a_chunk_was_dropped, history=history, first=4),
    Planted(take_what_was_lost_for_removed, history=history),
)
