"""Chooses the ballots that this node proposes, and checks its writes against the ballots that it has promised."""

from random import Random
from typing import Final

from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.agreement.promises import Promises
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.coordinator.requests import Batch, QuorumRead
from crdtmesh.replication.quorum.voter_lists import VoterLists

# Backoff under ballot contention. After the second refusal a proposer waits for up to 4 ms, a few LAN round trips. The
# limit doubles with each further refusal, up to half a second.
_PAUSE_NS: Final = 1_000_000
_PAUSE_DOUBLINGS: Final = 9


class BallotSelection:
    """Chooses the ballots of one node's requests.

    Args:
        rng: for the backoff under ballot contention.
    """

    def __init__(self, kernel: Kernel, voters: VoterLists, promises: Promises, *, rng: Random) -> None:
        self._kernel = kernel
        self._voters = voters
        self._promises = promises
        self._rng = rng

    def first(self, key: EntryKey, ballot: Ballot, above: Ballot) -> Ballot:
        """Chooses the first ballot of a Paxos prepare, promises it locally, and returns it.

        `ballot` is reused if it is still the highest, compared with `above` and with this node's promise for the entry.
        Otherwise, and for `NO_BALLOT`, a new ballot is chosen.
        """
        highest = max(above, self._promises.of(key))
        if ballot == NO_BALLOT or not (ballot == highest or ballot.preempts(highest)):
            ballot = self._next(key, above)
        self._promise(key, ballot)
        return ballot

    def has_promised(self, key: EntryKey) -> bool:
        """Whether this node has promised a ballot for an entry."""
        return self._promises.of(key) > NO_BALLOT

    def above(self, key: EntryKey, ballot: Ballot, *, is_asked: bool = True) -> Ballot:
        """Returns a new ballot above `ballot`.

        Set `is_asked` if the new ballot is about to be proposed. This node then also promises it.
        """
        higher = self._next(key, ballot)
        if is_asked:
            self._promise(key, higher)
        return higher

    def pause_ns(self, read: QuorumRead) -> int:
        """Returns the random backoff for a request that was refused repeatedly."""
        return self._rng.randrange(1, _PAUSE_NS << min(read.refusals, _PAUSE_DOUBLINGS))

    def apply_own_promises(self, batch: Batch) -> None:
        """Counts this node as refusing the writes in a batch for whose entries it has promised a higher ballot."""
        for claim in batch.claims:
            if self._promises.of(EntryKey(batch.shard.system, *claim.name)) > claim.ballot:
                batch.refused.setdefault(claim, {})[self._kernel.node] = None

    def _next(self, key: EntryKey, ballot: Ballot) -> Ballot:
        return self._promises.next(self._kernel.systems.clock.replica_id, max(ballot, self._promises.of(key)))

    def _promise(self, key: EntryKey, ballot: Ballot) -> None:
        is_alone = self._voters.of(key.system) <= {self._kernel.node}
        is_bounded = ballot.counter < self._kernel.systems.clock.bound_ms
        self._promises.promise(key, ballot, is_stored=not (is_alone and is_bounded))
