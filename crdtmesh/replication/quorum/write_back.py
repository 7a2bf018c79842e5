"""Write-back of a read: finds the voters that answered and lack events of the entry that was read."""

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.anti_entropy.read_repair import asked_for, events_of
from crdtmesh.replication.quorum.requests import QuorumRead
from crdtmesh.replication.state.shard import Shard


def stale_peers(gathering: QuorumRead, shard: Shard) -> dict[str, tuple[CausalContext, list[int]]]:
    """Peers that lack events of the entries that were read, with these events and the numbers of their entries."""
    stale = {}
    for peer in gathering.answers:
        theirs = applied_at(gathering, peer, shard)
        missing = shard.applied.difference(theirs)
        numbers = asked_for(shard, gathering.key[1:], missing)
        if gathering.key.type_name and not numbers:
            continue
        # If a peer lacks events which the index has forgotten, it is not known which of them are of this entry.
        events = events_of(shard, missing, numbers) if shard.reaches(theirs) else missing
        if events:
            stale[peer] = events, numbers
    return stale


def applied_at(gathering: QuorumRead, peer: str, shard: Shard) -> CausalContext:
    """The events that a peer had applied: none, if it answered before this node had the shard."""
    theirs = gathering.answers[peer]
    return theirs if theirs.table is shard.table else CausalContext(shard.table)
