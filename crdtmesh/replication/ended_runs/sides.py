"""Compares the two sides of a mesh that an old disk has split, so that an operator knows which side to empty.

A side that has more events of a run than the other side's seal has *overrun* the seal. That side has the old disk,
provided that the seal was made in the common mesh. An image that ran alone seals its runs too, and the mesh then
overruns those seals. Such an image shares only its own node with the mesh, so the rule needs two common members.

If both sides have overrun, or two copies have only folded the same runs, the ledger cannot tell. The size of a side
says nothing, because any number of new nodes may have joined the old disk.
"""

import enum
from collections.abc import Collection, Iterator, Mapping
from itertools import islice
from typing import Final, NamedTuple

from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards.systems import Systems

# Limit on the rows of a summary, which then has about 3 MiB. Beyond it, a loss is overestimated.
_ROWS_MAX: Final = 100_000

# Entries that are searched for examples of a loss. `status` does that on the event loop.
_SEARCHED_MAX: Final = 1_000
_EXAMPLES_MAX: Final = 5

Greatest = tuple[tuple[str, int, bytes, int], ...]
"""Rows of a system, a shard, a run, and the greatest number of that run's events which is applied in that shard."""

_ByWriter = Mapping[tuple[str, int, bytes], int]


class Summary(NamedTuple):
    """What a node sends about its side after a conflict."""

    has_overrun: bool
    members: tuple[str, ...]
    greatest: Greatest


class Side(enum.Enum):
    """A side of a split mesh, as one node sees it."""

    OURS = enum.auto()
    THEIRS = enum.auto()


class Losses(NamedTuple):
    """What emptying a side would lose.

    Attributes:
        ours: the number of updates that only this side has.
        theirs: the same for the other side, at the time of its summary.
        examples: some entries with updates that only this side has.
    """

    ours: int
    theirs: int
    examples: list[EntryKey]


def old_side(theirs: Summary, *, has_overrun: bool, members: frozenset[str]) -> Side | None:
    """Returns the side with the old disk, or None if the ledger cannot tell. The keywords describe this side."""
    if has_overrun == theirs.has_overrun or len(members.intersection(theirs.members)) < 2:
        return None
    return Side.OURS if has_overrun else Side.THEIRS


def greatest_events(systems: Systems) -> Greatest:
    """Returns the rows of a summary, for users' systems."""
    rows = [
        (shard.system, shard.number, shard.table.id_of(replica), shard.applied.greatest(replica))
        for shard in systems
        if shard.system != MESH_SYSTEM
        for replica in shard.applied.replicas()
    ]
    return tuple(sorted(rows)[:_ROWS_MAX])


def losses(systems: Systems, summary: Summary) -> Losses:
    """Compares this node's present state with the other side's summary. Complexity: O(runs * shards)."""
    ours = _by_writer(greatest_events(systems))
    theirs = _by_writer(summary.greatest)
    found = entries_beyond(systems, summary.greatest, {run for _, _, run in ours}, _SEARCHED_MAX)
    examples = sorted([key for key in found if SEPARATOR not in key.key])
    return Losses(_lead(ours, theirs), _lead(theirs, ours), examples[:_EXAMPLES_MAX])


def _by_writer(rows: Greatest) -> _ByWriter:
    return {(system, shard, run): greatest for system, shard, run, greatest in rows}


def _lead(one: _ByWriter, other: _ByWriter) -> int:
    return sum([max(0, greatest - other.get(writer, 0)) for writer, greatest in one.items()])


def entries_beyond(systems: Systems, rows: Greatest, runs: Collection[bytes], most: int) -> Iterator[EntryKey]:
    """Yields the users' entries with live dots of these runs that the rows lack. Reads at most `most` entries."""
    sent = _by_writer(rows)
    for shard in systems:
        limits: dict[int, int] = {}
        for run in runs:
            replica, limit = shard.table.find(run), sent.get((shard.system, shard.number, run), 0)
            if replica is not None and shard.applied.greatest(replica) > limit:
                limits[replica] = limit
        if not limits or shard.system == MESH_SYSTEM:
            continue
        for name, number in islice(shard.entries.names(), most):
            most -= 1
            entry = shard.entries.peek(number)
            dots = () if entry is None else entry.data_type.dots(entry.store)
            if any(dot & N_MAX > limits.get(dot >> DOT_BITS, N_MAX) for dot in dots):
                yield EntryKey(shard.system, name.key, name.type_name)
