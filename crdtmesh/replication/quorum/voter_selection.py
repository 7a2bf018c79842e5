"""Choice of the voters that a coordinator asks first."""

from collections.abc import Iterable, Sequence

from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum.recovery import Recovery
from crdtmesh.replication.quorum.requests import Waiter, count
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of


class VoterSelection:
    """As many voters with a link as the level needs, those first that were not slow of late."""

    def __init__(self, kernel: Kernel, voters: VoterLists, recovery: Recovery) -> None:
        self._kernel = kernel
        self._voters = voters
        self._recovery = recovery
        # Peers that let the last question wait until it was widened.
        self._slow: dict[str, None] = {}

    def answered(self, peer: str) -> None:
        """A peer has answered, or is gone: it does not count as slow any more."""
        self._slow.pop(peer, None)

    def late(self, peers: Iterable[str]) -> None:
        """Counts peers as slow that have let a question wait."""
        self._slow.update(dict.fromkeys(peers))

    def peers(
        self, system: str, waiters: Sequence[Waiter], asked: dict[str, None], done: dict[str, None], *, is_wide: bool
    ) -> list[str]:
        """The voters to ask beside those that were asked; all others if the question `is_wide`."""
        voters = self._voters.of(system)
        new = [peer for peer in self._kernel.outbox.peers if peer in voters and peer not in asked and peer not in done]
        if is_wide or not new:
            return new
        most = max((needed_of(waiter.level, voters, self._kernel) for waiter in waiters), default=0)
        missing = most - self._recovery.counts(system) - count({**asked, **done}, voters)
        new.sort(key=lambda peer: peer in self._slow)
        return new[: max(0, missing)]
