"""Answers the questions of `state.expiry.lifetimes` about the other voters, from this node's lease."""

from collections.abc import Callable
from typing import Final

from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.quorum.lease.lease import Lease, LeaseState
from crdtmesh.replication.quorum.lease.voter_clock import TOLERANCE_MS

# The hosts of a voter that has returned count only once gossip reports it as alive, which no catch-up shows.
_GOSSIP_NS: Final = 2_000_000_000


class LeaseVoters:
    """Implements `state.expiry.lifetimes.Voters`. `lease` returns the lease, which is constructed later."""

    def __init__(self, kernel: Kernel, lease: Callable[[], Lease]) -> None:
        self._kernel = kernel
        self._lease = lease

    def agreed_ms(self, wall_ms: int) -> int:
        """Converts a reading of the local wall clock to the median of the voters' clocks."""
        return self._lease().clock.median_ms(self._kernel.now_ns, wall_ms)

    def early_ms(self, expires_ms: int, now_ns: int, wall_ms: int) -> int:
        """Returns by how much the voters' time is before an expiry time; 0 if it is not, or is unknown."""
        voters_ms = self._lease().voters_time_ms(now_ns, wall_ms)
        return 0 if voters_ms is None else max(0, expires_ms - voters_ms)

    def time_if_later_ms(self, now_ns: int, wall_ms: int) -> int:
        """Returns the voters' time if the local wall clock is behind it; 0 if it is not, or that time is unknown."""
        voters_ms = self._lease().voters_time_ms(now_ns, wall_ms) or 0
        return voters_ms if voters_ms > wall_ms + TOLERANCE_MS else 0

    def upper_bound_ms(self, wall_ms: int) -> int | None:
        """Returns a time that is not behind, or None if too few voters' clocks are known. It then asks for them."""
        lease, now_ns = self._lease(), self._kernel.now_ns
        if not lease.voters:  # a standalone node, unless it has yet to load or receive the voter list
            return wall_ms if lease.state is LeaseState.CURRENT else None
        bound_ms = lease.clock.upper_bound_ms(now_ns, wall_ms, lease.majority)
        if bound_ms is None:
            lease.want(now_ns)
        return bound_ms

    def has_majority(self) -> bool | None:
        """Whether the lease is current; None while that is undecided. Renews a lease that was unused."""
        lease, now_ns = self._lease(), self._kernel.now_ns
        lease.want(now_ns)
        if lease.state is LeaseState.CURRENT:
            return True if now_ns < lease.until_ns else None
        return None if lease.state is LeaseState.WAITING else False

    def has_heard_all(self) -> bool:
        """Whether this node has caught up with each other voter since their links came up, and all still answer."""
        lease = self._lease()
        return lease.voters <= {self._kernel.node} or lease.has_caught_up_with_all()

    def has_just_healed(self) -> bool:
        """Whether the last missing link to another voter came up within `_GOSSIP_NS`."""
        lease, now_ns = self._lease(), self._kernel.now_ns
        return len(lease.voters) > 1 and lease.whole_ns <= now_ns < lease.whole_ns + _GOSSIP_NS
