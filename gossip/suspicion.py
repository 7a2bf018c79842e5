"""Computes the suspicion timeout: how long a member may stay suspect. This module has no timers.

Without confirmations the timeout is long, because the accuser itself may be slow. Each independent confirmation
shortens it.

Source: Lifeguard (arXiv:1707.00788), section on local health aware suspicion; bounds as memberlist computes them.
"""

import math
from dataclasses import dataclass, field

from gossip.identity import NodeName

_MILLISECOND_NS = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class SuspicionBounds:
    """The bounds of a suspicion timeout, and the number of confirmations that reduce it from maximum to minimum."""

    min_ns: int
    max_ns: int
    confirmations_wanted: int

    def timeout_ns(self, confirmations: int) -> int:
        """Time a member may stay suspect before it is declared dead.

        Shrinks from `max_ns` to `min_ns` with the logarithm of independent confirmations.

        Args:
            confirmations: number of distinct accusers, excluding the first.

        Returns:
            Nanoseconds from the start of the suspicion; never below `min_ns`.

        Source: Lifeguard (arXiv:1707.00788), section on suspicion timeouts.
        """
        if self.confirmations_wanted < 1:
            return self.min_ns
        fraction = math.log(confirmations + 1) / math.log(self.confirmations_wanted + 1)
        timeout = self.max_ns - (self.max_ns - self.min_ns) * fraction
        return max(self.min_ns, int(timeout // _MILLISECOND_NS) * _MILLISECOND_NS)


def suspicion_bounds(
    members: int, *, probe_interval_ns: int, multiplier: int, max_multiplier: int, is_dynamic: bool = True
) -> SuspicionBounds:
    """The bounds for a suspicion that starts now.

    Args:
        members: entries of the table, this node and the dead included.
        probe_interval_ns: one probe period.
        multiplier: the minimum timeout in probe periods, for a cluster of up to ten members.
        max_multiplier: the ratio of the maximum timeout to the minimum.
        is_dynamic: False for plain SWIM, which always uses the minimum.
    """
    # The factor is cut to thousandths, as the other implementations do, so that all nodes wait equally long.
    scale = int(max(1.0, math.log10(max(1, members))) * 1_000)
    min_ns = multiplier * scale * probe_interval_ns // 1_000
    wanted = multiplier - 2
    if members - 2 < wanted or not is_dynamic:
        wanted = 0
    return SuspicionBounds(min_ns=min_ns, max_ns=max_multiplier * min_ns, confirmations_wanted=wanted)


@dataclass(slots=True, kw_only=True)
class Suspicion:
    """A running suspicion of one member."""

    bounds: SuspicionBounds
    started_ns: int
    accuser: NodeName
    confirmers: set[NodeName] = field(default_factory=set)

    def confirm(self, accuser: NodeName) -> bool:
        """Counts a confirmation. Returns False if the accuser was already counted or no more are needed."""
        if accuser == self.accuser or accuser in self.confirmers:
            return False
        if len(self.confirmers) >= self.bounds.confirmations_wanted:
            return False
        self.confirmers.add(accuser)
        return True

    @property
    def deadline_ns(self) -> int:
        """When the member is to be declared dead, given the confirmations so far."""
        return self.started_ns + self.bounds.timeout_ns(len(self.confirmers))
