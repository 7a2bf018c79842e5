"""Vectors: the events that a replica has applied, told whole or as changes since the vectors that it told before.

After a DIGEST that differs, a replica sends E of each differing shard: 20 bytes for each replica id that ever wrote to
it. Two peers that remember the last vectors need two bytes for each replica id that wrote since. The DIGEST carries a
*mark*, a hash of the other's vectors that the asker remembers. If the other remembers having sent the same, it sends
changes, else whole vectors, from which both start again. So either side may forget at any time, and memory is bounded.
Changes name the mark that they build on, so late and repeated ones are ignored.

Replica ids of the remembered vector are named by their place in the order of their bytes, which both sides know.
"""

import hashlib
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.anti_entropy.messages import MARK_BYTES, Changes

# Bounds of all remembered vectors on one side, 8 to 40 bytes each: 30 peers with 16 shards of 250 replica ids.
REMEMBERED_BOUNDS_MAX: Final = 250_000


# --- changes


def changes_between(base: CausalContext, context: CausalContext) -> Changes:
    """The dots of a context beyond a base that is part of it. Complexity: O(intervals + replicas log replicas)."""
    news = context.difference(base)
    ordered = _ordered(base)
    column: list[int] = []
    skipped = 0
    for replica in ordered:
        bounds = news.bounds_of(replica)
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
    unknown = [bound for replica in news.replicas() if replica not in known for bound in news.bounds_of(replica)]
    return Changes(CausalContext.of_bounds(context.table, unknown), tuple(column))


def apply_changes(base: CausalContext, changes: Changes) -> CausalContext:
    """The context that a remembered base and its changes make.

    Raises:
        CodecError: these are no changes of the base.
    """
    ordered = _ordered(base)
    context = base.union(changes.unknown)
    items = iter(changes.column)
    place = -1
    try:
        for skipped in items:
            place += 1 + skipped
            if skipped < 0 or place >= len(ordered):
                raise CodecError(f"expected one of {len(ordered)} replica ids of a vector, got {place}")
            count = next(items)
            start = ordered[place] << DOT_BITS
            if count < 0:
                first = base.greatest(ordered[place]) + 1
                _add(context, start, first, first - count - 1)
            for _ in range(count):
                first = next(items) + 1
                _add(context, start, first, first + next(items))
    except StopIteration as error:
        raise CodecError("changes of a vector end early") from error
    return context


def _add(context: CausalContext, start: int, first: int, last: int) -> None:
    if not 0 < first <= last <= N_MAX:
        raise CodecError(f"expected dots from 1 to {N_MAX}, got {first} to {last}")
    context.add_run(start | first, start | last)


def _ordered(context: CausalContext) -> list[int]:
    return sorted(context.replicas(), key=context.table.id_of)


# --- memory


class Remembered(NamedTuple):
    """A vector that was told, and its digest."""

    applied: CausalContext
    digest: bytes


class VectorMemory:
    """The last vector of each shard that went between this replica and each peer, one way.

    Args:
        bounds_max: of the vectors of all peers together; those of the peer that was not heard of for longest go first.
    """

    __slots__ = ("_bounds", "_bounds_max", "_peers")

    def __init__(self, bounds_max: int = REMEMBERED_BOUNDS_MAX) -> None:
        self._bounds_max = bounds_max
        self._bounds = 0
        self._peers: dict[str, dict[str, dict[int, Remembered]]] = {}

    def of(self, peer: str, system: str) -> Mapping[int, Remembered]:
        """The remembered vectors of a system, by shard."""
        return self._peers.get(peer, {}).get(system, {})

    def mark(self, peer: str, system: str) -> bytes:
        """A hash of the remembered vectors of a system; empty for none."""
        shards = self.of(peer, system)
        if not shards:
            return b""
        hashed = hashlib.blake2b(digest_size=MARK_BYTES)
        for number in sorted(shards):
            hashed.update(bytes((number,)) + shards[number].digest)
        return hashed.digest()

    def remember(self, peer: str, system: str, vectors: Sequence[tuple[int, Remembered]], *, is_fresh: bool) -> None:
        """Remembers vectors that were told, which must not change.

        Args:
            peer: that has told them, or was told.
            vectors: shards and their vectors.
            is_fresh: earlier vectors of the system are forgotten.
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
        """Forgets all vectors that went to or came from a peer."""
        for shards in self._peers.pop(peer, {}).values():
            self._bounds -= sum(len(each.applied.bounds) for each in shards.values())
