"""Delta encoding of *vectors*, the sets of events that shards have applied, for anti-entropy messages.

If the hashes in a peer's DIGEST differ from its own, a replica sends the vector of each differing shard, at 20 bytes
for every replica id that ever wrote to it. If both peers cache the last vectors, the changes take only two bytes for
each replica id with new writes. The requester's DIGEST carries a *mark*, a hash of its cached copy of the responder's
vectors. If the mark matches the responder's own cache, the responder sends changes. Otherwise it sends full vectors,
and both caches start again. Either side may therefore evict its cache at any time, which bounds memory. Changes name
the mark on which they are based, so late and duplicate messages are ignored.

Replica ids in the cached vector are referred to by their index in byte order, which both sides can compute.
"""

import hashlib
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.anti_entropy.messages import MARK_BYTES, Changes

# Limit on the cache of the peers' applied events (`VectorMemory`). It counts the start and end points of dot ranges,
# which take 8 to 40 bytes each. It is enough for 30 peers, 16 shards and 250 replica ids.
REMEMBERED_BOUNDS_MAX: Final = 250_000


# --- changes


def changes_between(base: CausalContext, context: CausalContext) -> Changes:
    """Encodes the dots of `context` that are not in `base`, which must be a subset of `context`.

    Complexity: O(intervals + replicas log replicas).
    """
    added = context.difference(base)
    ordered = _ordered(base)
    column: list[int] = []
    skipped = 0
    for replica in ordered:
        bounds = added.bounds_of(replica)
        if not bounds:
            skipped += 1
            continue
        column.append(skipped)
        skipped = 0
        start = replica << DOT_BITS
        if len(bounds) == 2 and bounds[0] == start + base.greatest(replica) + 1:
            column.append(bounds[0] - bounds[1])
            continue
        column.append(len(bounds) >> 1)
        for at in range(0, len(bounds), 2):
            column += (bounds[at] - start - 1, bounds[at + 1] - bounds[at] - 1)
    known = set(ordered)
    unknown = [bound for replica in added.replicas() if replica not in known for bound in added.bounds_of(replica)]
    return Changes(CausalContext.of_bounds(context.table, unknown), tuple(column))


def apply_changes(base: CausalContext, changes: Changes) -> CausalContext:
    """Returns the context that results from applying changes to a cached base.

    Raises:
        CodecError: the changes do not fit the base.
    """
    ordered = _ordered(base)
    context = base.union(changes.unknown)
    items = iter(changes.column)
    index = -1
    try:
        for skipped in items:
            index += 1 + skipped
            if skipped < 0 or index >= len(ordered):
                raise CodecError(f"expected one of {len(ordered)} replica ids of a vector, got {index}")
            count = next(items)
            start = ordered[index] << DOT_BITS
            if count < 0:
                first = base.greatest(ordered[index]) + 1
                _add(context, start, first, first - count - 1)
            for _ in range(count):
                first = next(items) + 1
                _add(context, start, first, first + next(items))
    except StopIteration as error:
        raise CodecError("the changes of a vector are truncated") from error
    return context


def _add(context: CausalContext, start: int, first: int, last: int) -> None:
    if not 0 < first <= last <= N_MAX:
        raise CodecError(f"expected dots from 1 to {N_MAX}, got {first} to {last}")
    context.add_run(start | first, start | last)


def _ordered(context: CausalContext) -> list[int]:
    return sorted(context.replicas(), key=context.table.id_of)


# --- cache


class Remembered(NamedTuple):
    """A cached set of the events that a shard had applied, and its hash."""

    applied: CausalContext
    digest: bytes


class VectorMemory:
    """Caches the sets of applied events (*vectors*) that were last exchanged with each peer, by shard.

    The next anti-entropy round then needs to send only the changes. One instance holds the sent vectors, and another
    the received vectors.

    Args:
        bounds_max: limit on the interval bounds of all cached vectors. The least recently used peer is evicted first.
    """

    __slots__ = ("_bounds", "_bounds_max", "_peers")

    def __init__(self, bounds_max: int = REMEMBERED_BOUNDS_MAX) -> None:
        self._bounds_max = bounds_max
        self._bounds = 0
        self._peers: dict[str, dict[str, dict[int, Remembered]]] = {}

    def of(self, peer: str, system: str) -> Mapping[int, Remembered]:
        """Returns the sets of applied events that were last exchanged with a peer for a system, by shard."""
        return self._peers.get(peer, {}).get(system, {})

    def mark(self, peer: str, system: str) -> bytes:
        """Returns a hash of what is cached for a peer and system, or empty bytes if nothing is cached.

        The two nodes compare these hashes to check that their caches agree.
        """
        shards = self.of(peer, system)
        if not shards:
            return b""
        hashed = hashlib.blake2b(digest_size=MARK_BYTES)
        for number in sorted(shards):
            hashed.update(bytes((number,)) + shards[number].digest)
        return hashed.digest()

    def remember(self, peer: str, system: str, vectors: Sequence[tuple[int, Remembered]], *, is_fresh: bool) -> None:
        """Caches vectors (sets of applied events) by reference, so they must not change afterwards.

        Args:
            peer: the peer that sent or received them.
            vectors: shard numbers with their vectors.
            is_fresh: whether to drop the system's previously cached vectors.
        """
        systems = self._peers.pop(peer, {})
        self._peers[peer] = systems
        if is_fresh:
            self._bounds -= sum(len(each.applied.bounds) for each in systems.pop(system, {}).values())
        shards = systems.setdefault(system, {})
        for number, remembered in vectors:
            before = shards.get(number)
            self._bounds += len(remembered.applied.bounds) - (0 if before is None else len(before.applied.bounds))
            shards[number] = remembered
        while self._bounds > self._bounds_max:
            self.forget(next(iter(self._peers)))

    def forget(self, peer: str) -> None:
        """Drops all cached vectors of a peer."""
        for shards in self._peers.pop(peer, {}).values():
            self._bounds -= sum(len(each.applied.bounds) for each in shards.values())
