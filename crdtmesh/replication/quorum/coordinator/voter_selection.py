"""Chooses the voters to which a coordinator sends a request first, and detects when the voters change."""

from collections.abc import Iterable, Sequence
from typing import Final

from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum.catch_up.recovery import Recovery
from crdtmesh.replication.quorum.coordinator.requests import Waiter, count
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of

# With more tracked systems than this, the systems without an open request are dropped. Clients can name any number of
# systems, and every flush checks all tracked systems.
_TRACKED_MAX: Final = 16


class VoterSelection:
    """Selects as many linked voters as a level needs, preferring voters that were not slow recently."""

    def __init__(self, kernel: Kernel, voters: VoterLists, recovery: Recovery) -> None:
        self._kernel = kernel
        self._voters = voters
        self._recovery = recovery
        # The peers that failed to respond to a request in time, and have not responded since. They are asked last.
        self._slow: dict[str, None] = {}
        # For each system that has had a request recently: its voters, and whether this node counted toward quorum, at
        # the last check.
        self._tracked: dict[str, tuple[frozenset[str], bool]] = {}

    def track(self, system: str) -> None:
        """Includes a system in the checks of `have_voters_changed`."""
        if system not in self._tracked:
            self._tracked[system] = self._voters.of(system), self._recovery.counts(system)

    @property
    def tracks_too_many(self) -> bool:
        """Whether so many systems are tracked that the caller should call `track_only`."""
        return len(self._tracked) > _TRACKED_MAX

    def track_only(self, systems: set[str]) -> None:
        """Stops tracking all systems except these, which have open requests."""
        self._tracked = {system: state for system, state in self._tracked.items() if system in systems}

    def have_voters_changed(self) -> bool:
        """Returns True if the voters of a tracked system have changed since the last call.

        Also returns True if this node has started or stopped counting toward quorum.
        """
        has_changed = False
        for system, before in self._tracked.items():
            now = self._voters.of(system), self._recovery.counts(system)
            if now != before:
                self._tracked[system] = now
                has_changed = True
        return has_changed

    def answered(self, peer: str) -> None:
        """Stops treating a peer as slow, because it has responded or its link is down."""
        self._slow.pop(peer, None)

    def late(self, peers: Iterable[str]) -> None:
        """Marks peers as slow, because they did not respond in time."""
        self._slow.update(dict.fromkeys(peers))

    def peers(
        self, system: str, waiters: Sequence[Waiter], asked: dict[str, None], done: dict[str, None], *, is_wide: bool
    ) -> list[str]:
        """Returns the linked voters to ask next, skipping those that were already asked or have responded.

        They are as many as the waiting calls' consistency levels still need, or all of them if `is_wide` is set.
        """
        voters = self._voters.of(system)
        new = [peer for peer in self._kernel.outbox.peers if peer in voters and peer not in asked and peer not in done]
        if is_wide or not new:
            return new
        most = max((needed_of(waiter.level, voters, self._kernel) for waiter in waiters), default=0)
        missing = most - self._recovery.counts(system) - count({**asked, **done}, voters)
        new.sort(key=lambda peer: peer in self._slow)
        return new[: max(0, missing)]
