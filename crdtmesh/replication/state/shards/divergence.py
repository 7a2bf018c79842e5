"""Finds the entries for which a peer's row may not replace the local row.

An entry is the result of the events that touched it. If the peer has *applied* every event of an entry that this shard
*knows*, this shard can add nothing to the peer's state, and the join equals the peer's row. Any other entry has
*diverged*, and must be joined. The peer's known set is not enough:

    events 1, 2 and 3 write a, b and c to a register, and each supersedes the one before it
    the peer has applied 1 and 3, so it knows 2, and holds a and c
    this shard has applied 1 and 2; judged by the peer's known set, it would keep the row and get a back

The dot index says which entries own the dots that the peer lacks. If some of those dots are trimmed, any entry may own
them, and all are joined.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.state.shards.shard import Shard

# Limit on the repair sessions whose result is cached. A peer runs one at a time; with more peers, some are recomputed.
_SESSIONS_MAX: Final = 8


class _Found(NamedTuple):
    """`numbers` includes the owners of all dots that are in `known` and not in `theirs`."""

    theirs: CausalContext
    known: CausalContext
    numbers: set[int]


class Divergence:
    """Caches the diverged entries for a repair's next chunk, which then visits only the dots that have arrived since.

    A cached result can only name too many entries: a dot keeps its entry until it is trimmed, and applied sets grow.
    """

    def __init__(self) -> None:
        self._found: Final[dict[tuple[Shard, int], _Found]] = {}

    def of(self, shard: Shard, session: int, theirs: CausalContext) -> set[int] | None:
        """Returns the numbers of the entries that may have diverged from a peer that has applied `theirs`.

        Returns None if any entry may have.
        """
        if not shard.reaches(theirs):
            return None
        ahead = shard.known.difference(theirs)
        numbers: set[int] = set()
        earlier = self._found.pop((shard, session), None)
        if earlier is not None and earlier.theirs.issubset(theirs):
            ahead, numbers = ahead.difference(earlier.known), earlier.numbers
        for first, last in shard.indexed(ahead).intervals():
            numbers.update(shard.owner_numbers(first, last))
        if len(self._found) == _SESSIONS_MAX:
            del self._found[next(iter(self._found))]
        self._found[shard, session] = _Found(theirs, shard.known.copy(), numbers)
        return numbers

    def clear(self) -> None:
        """Frees the cached results. The receiver cannot tell which chunk ends a session, so call it periodically."""
        self._found.clear()
