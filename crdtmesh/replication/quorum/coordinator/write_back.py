"""Write-back phase of a quorum read: finds the responding voters that lack events of the entry that was read."""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.anti_entropy.read_repair import can_repair, events_of, requested_entries
from crdtmesh.replication.quorum.coordinator.requests import QuorumRead
from crdtmesh.replication.state.shards.shard import Shard


def stale_peers(read: QuorumRead, shard: Shard) -> dict[str, tuple[CausalContext, list[int]]]:
    """Finds the responding peers that lack events of the entries that were read.

    Returns the missing events and the numbers of the affected entries, by peer.
    """
    stale = {}
    for peer in read.responses:
        theirs = applied_at(read, peer, shard)
        missing = shard.applied.difference(theirs)
        is_near = can_repair(shard, read.key[1:], theirs)
        numbers = requested_entries(shard, read.key[1:], missing) if is_near or read.key.type_name else []
        if read.key.type_name and not numbers:
            continue
        # If a peer lacks old events whose entries are no longer indexed, it is unknown whether they touched this entry.
        # The peer must then confirm all events that it lacks in the shard, as it must if they are too many to check.
        events = events_of(shard, missing, numbers) if is_near else missing
        if events:
            stale[peer] = events, numbers
    return stale


def applied_at(read: QuorumRead, peer: str, shard: Shard) -> CausalContext:
    """Returns the events that a peer reported as applied; none if it responded before this node had the shard."""
    theirs = read.responses[peer]
    return theirs if theirs.table is shard.table else CausalContext(shard.table)
