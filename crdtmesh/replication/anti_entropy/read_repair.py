"""Read repair: sends a peer a few entries between rounds of anti-entropy, for a read at a level or a resent write."""

from collections.abc import Sequence
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication import messages as wire
from crdtmesh.replication.anti_entropy.repair_session import RepairSession
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.expiry import cell_of
from crdtmesh.replication.state.shard import Shard

# The session of a REPAIR for a level: nothing was lost.
NO_SESSION: Final = 0


def entry_messages(
    shard: Shard, theirs: CausalContext, numbers: Sequence[int], *, options: ReplicationOptions, clock: int
) -> tuple[list[bytes], CausalContext]:
    """REPAIR messages that bring entries of a peer up to date, with all that events of several keys tie to them.

    Returns:
        The messages, none when the peer lacks nothing of these entries; and the events of these entries that it lacks.
        A peer that lacks events which the index has forgotten (`Shard.reaches`) gets none: it needs the whole shard.

    Complexity: O(events that the peer lacks in the whole shard).
    """
    events = events_of(shard, shard.applied.difference(theirs), numbers)
    if not events or not shard.reaches(theirs):
        return [], events
    session = RepairSession(
        shard, theirs, NO_SESSION, chunk_bytes=options.repair_chunk_bytes, wants_back=False, only=numbers
    )
    head = wire.header(wire.Kind.REPAIR, options.shards, shard.system)
    messages: list[bytes] = []
    while not session.is_done:
        body, _ = session.chunk(clock, may_wait=False)
        messages.append(head + body)
    return messages, events


def events_of(shard: Shard, among: CausalContext, numbers: Sequence[int]) -> CausalContext:
    """The dots of a context that belong to these entries. Complexity: O(runs of the context in the index)."""
    events = CausalContext(shard.table)
    wanted = frozenset(numbers)
    for first, last in among.intervals():
        for low, high, number in shard.owners_within(first, last):
            if number in wanted:
                events.add_run(low, high)
    return events


def asked_for(shard: Shard, name: tuple[str, str], missing: CausalContext) -> list[int]:
    """The entries that a question is about: one of a name with its expiry cell, or all below a prefix.

    Args:
        name: key and type; a prefix of keys if the type is empty.
        missing: of the entries below a prefix only those are meant that own one of these dots.
    """
    if name[1]:
        found = (shard.entries.find(each) for each in (name, cell_of(EntryKey(shard.system, *name))[1:]))
        return [entry.number for entry in found if entry is not None]
    entries = shard.entries
    return [
        number
        for number in owners_of(shard, missing)
        if entries.is_taken(number) and entries.name_of(number)[0].startswith(name[0])
    ]


def owners_of(shard: Shard, events: CausalContext) -> list[int]:
    """The entries that these dots belong to."""
    owners = (number for first, last in events.intervals() for _, _, number in shard.owners_within(first, last))
    return list(dict.fromkeys(owners))
