"""The runtime's view of the node's lease (`crdtmesh.replication.quorum.lease.lease`): which durable work may start now.

A node is *current* if a majority of the voters has answered it recently, and it has fetched the writes that a majority
had. A node that loses its majority starts no work during a *grace period*, and afterwards only the work that
`LeaseState` allows.
"""

from collections.abc import Callable, Collection
from typing import Final

from crdtmesh.replication.quorum.lease.lease import Lease, LeaseState

VERDICT_NS: Final = 5_000_000_000
"""How long a node must have been in contact with a majority before it takes over the work of a missing node.

The wait is needed because, just after a partition heals, the node's member list still shows healthy nodes as dead.
"""

_TAKEOVER_NS: Final = 2_000_000_000
"""The time in which a takeover begins after that wait: the checks run once a second, and then poll the voters."""


class LeaseView:
    """Says whether this node is in contact with a majority of the voters, and so which stored tasks it may start.

    Args:
        now_ns: returns the monotonic time.

    Attributes:
        listeners: called when `state` has changed, or this node has made progress in fetching its peers' writes.
        is_withheld: the lease counts as WAITING, because a source outside the majority may have more (`standing`).
    """

    def __init__(self, lease: Lease, node: str, now_ns: Callable[[], int]) -> None:
        self._lease: Final = lease
        self._node: Final = node
        self._now_ns: Final = now_ns
        self._version = lease.version
        self.is_withheld = False
        self.listeners: Final[list[Callable[[], None]]] = []

    @property
    def state(self) -> LeaseState:
        """The state of this node's lease from a majority, which decides which stored calls and jobs it may start.

        Reading this property has a side effect: it keeps the lease renewed for the next minute.
        """
        now_ns, lease = self._now_ns(), self._lease
        lease.want(now_ns)
        is_void = lease.state is LeaseState.CURRENT and (lease.until_ns <= now_ns or self.is_withheld)
        return LeaseState.WAITING if is_void else lease.state

    @property
    def is_current(self) -> bool:
        """Whether a majority of the voters has answered recently, and this node has fetched their writes."""
        return self.state is LeaseState.CURRENT

    @property
    def may_finish_work(self) -> bool:
        """Whether the lease is current, or only withheld. That holds back new tasks, but not those that have begun."""
        now_ns, lease = self._now_ns(), self._lease
        lease.want(now_ns)
        return lease.state is LeaseState.CURRENT and now_ns < lease.until_ns

    @property
    def lacks_majority(self) -> bool:
        """Whether no majority answers. That is not yet so if the lease was only unused, or the node is catching up."""
        return not self.is_current and max(self._lease.until_ns, self._lease.waking_until_ns) <= self._now_ns()

    @property
    def has_had_majority(self) -> bool:
        """Whether this disk is known to have caught up with a majority, now or earlier."""
        return self._lease.has_had_majority or self.is_current

    @property
    def is_survivor(self) -> bool:
        """Whether this node is one of exactly two voters, and the other has been unreachable for a grace period."""
        return self.state is LeaseState.SURVIVOR

    @property
    def may_run_own_work(self) -> bool:
        """Whether this node may run the durable calls and jobs that were submitted at it.

        That is so if it is in contact with a majority, or has been without a majority for so long that it has stopped
        waiting for one.
        """
        return self.state is not LeaseState.WAITING

    @property
    def is_indispensable(self) -> bool:
        """Whether no majority can form without this node."""
        voters = self._lease.voters
        return len(voters - {self._node}) < self._lease.majority and not self._lease.awaits_voters

    @property
    def since_ns(self) -> int:
        """When the lease entered its present `state`, by the monotonic clock.

        A timeout that declares another node failed must not start earlier, because this node may have been the one that
        was partitioned.
        """
        return self._lease.since_ns

    @property
    def may_take_over(self) -> bool:
        """Whether this node has had a majority for `VERDICT_NS`, so that it may take over the work of missing nodes.

        The listeners are not called when this becomes True, so callers must poll it.
        """
        return self.is_current and self._lease.since_ns + VERDICT_NS <= self._now_ns()

    @property
    def awaits_absent_voter(self) -> bool:
        """Whether a voter is missing, and the waits for it that began with this node's majority may not have ended."""
        is_recent = self._now_ns() < self._lease.since_ns + VERDICT_NS + _TAKEOVER_NS
        return is_recent and self.is_current and not self.is_whole_for(0)

    @property
    def voters(self) -> frozenset[str]:
        """The voters of the mesh."""
        return self._lease.voters

    def is_whole_for(self, duration_ns: int) -> bool:
        """Whether this node has had a majority and a link to every voter, without interruption, for `duration_ns`."""
        return self.is_current and max(self._lease.since_ns, self._lease.whole_ns) + duration_ns <= self._now_ns()

    def hold(self, *, is_held: bool) -> None:
        """Sets whether the lease is renewed continuously (`is_held`), or only on demand.

        The runtime asks for continuous renewal while a host is connected.
        """
        self._lease.hold(is_held=is_held, now_ns=self._now_ns())

    def slept(self, suspended_ns: int) -> None:
        """Ends the lease after a sleep, unless this node is a majority by itself."""
        self._lease.slept(suspended_ns, now_ns=self._now_ns())

    def begin_catch_up(self) -> int:
        """Starts a catch-up round, which fetches all writes that the linked peers have now.

        Returns the round's number, for `has_caught_up`.
        """
        self._lease.want(self._now_ns())
        return self._lease.begin_catch_up()

    def has_caught_up(self, round_number: int) -> bool:
        """Whether this node has all writes that a majority had when the given catch-up round began."""
        return self._lease.has_caught_up(round_number)

    def has_caught_up_with(self, round_number: int, peers: Collection[str]) -> bool:
        """Whether this node has all writes that each of these peers had when the given catch-up round began."""
        return self._lease.has_caught_up_with(round_number, peers)

    def can_catch_up_with(self, peer: str) -> bool:
        """Whether a linked peer takes part in catch-up rounds. A voter that is recovering a lost disk does not."""
        return self._lease.may_be_asked(peer)

    def was_interrupted_within(self, duration_ns: int) -> bool:
        """Whether a peer recently became unreachable after it had listed writes that this node lacked."""
        interrupted_ns = self._lease.interrupted_ns
        return interrupted_ns is not None and self._now_ns() < interrupted_ns + duration_ns

    def withhold(self, *, is_withheld: bool) -> None:
        """Sets `is_withheld`. The next `notify` reports a change."""
        if is_withheld != self.is_withheld:
            self.is_withheld = is_withheld
            self._version = -1

    def notify(self) -> None:
        """Calls `listeners` if the lease has changed since the last call. Progress of a catch-up counts as a change."""
        if self._version != self._lease.version:
            self._version = self._lease.version
            for listener in self.listeners:
                listener()
