"""Connection arbitration: which node dials, and which of two connections is kept. Pure functions for `manager`.

Each pair of nodes has one connection, and both sides must choose the same connection without negotiating:

- The node with the lower name dials immediately, and the other node dials `dial_delay_s` later. A link therefore comes
  up at once if both nodes can reach each other, and still comes up if only the higher node can dial.
- A node never dials a peer to which it has a link. A hello from a linked peer therefore means either that the peer has
  lost the link and we have not noticed yet, or that its dial crossed ours.
- When dials cross, the connection dialled by the *lower name* is kept. The higher node admits it immediately and drops
  its own. The lower node parks the incoming connection until its own dial has ended. Arrival order is not used, because
  the two sides see different orders.
- Dials can cross only within the handshake timeout. A later hello comes from a peer that noticed the loss of the link
  first, for example during a partition, and replaces the old link. Otherwise messages sent over the old link would be
  lost until its idle timeout, and their callers would get `unknown`.
- A parked connection is admitted when the link or dial that it waits for has ended. If that does not happen, the
  handshake timeout closes it.

A hello with a name or start id that membership does not know is also parked, because gossip may lag behind the dial.
Start ids are not ordered, so only membership can decide which start of a node is current.
"""

import enum
import random
from typing import Final

from crdtmesh.links.options import LinkOptions


class Verdict(enum.Enum):
    """The decision about an accepted connection with a valid hello."""

    ADMIT = "admit"  # and drop our own dial, if one is in progress
    REPLACE = "replace"  # admit, and close the existing link, which the peer has lost
    PARK = "park"  # decide again when membership, the link or our dial changes


def dials_first(local: str, peer: str) -> bool:
    """Whether `local` dials `peer` without delay. This is true for exactly one node of each pair."""
    return local < peer


def judge_inbound(*, is_lower: bool, is_known_start: bool, has_crossed: bool | None, is_dialling: bool) -> Verdict:
    """Decides what to do with an accepted connection that sent a valid hello.

    Args:
        is_lower: our name is the lower one.
        is_known_start: membership lists the peer with this start id.
        has_crossed: None if there is no link to the peer. Otherwise whether we dialled that link so recently that the
            peer's dial may have crossed ours.
        is_dialling: we are currently dialling the peer.
    """
    if not is_known_start:
        return Verdict.PARK
    if has_crossed is None:
        return Verdict.PARK if is_lower and is_dialling else Verdict.ADMIT
    # If both nodes dialled at once, the peer's connection can wait, because the peer drops it when it receives ours.
    return Verdict.PARK if is_lower and has_crossed else Verdict.REPLACE


# With back-off, this many failed dials take a few seconds.
_FAILURES_OFTEN: Final = 5


class Backoff:
    """Delays between the dials of one peer: doubling, with jitter so that a whole cluster does not dial in step."""

    __slots__ = ("_failures", "_options", "_rng")

    def __init__(self, options: LinkOptions, rng: random.Random) -> None:
        self._options = options
        self._rng = rng
        self._failures = 0

    @property
    def has_failed(self) -> bool:
        """Whether a dial has failed since the last stable link."""
        return self._failures > 0

    @property
    def has_failed_often(self) -> bool:
        """Whether enough dials have failed to rule out a peer that is merely starting."""
        return self._failures >= _FAILURES_OFTEN

    def next_delay_s(self) -> float:
        """Counts a failure and returns the next delay: a random 50 to 100 % of the exponential step."""
        options = self._options
        # The exponent is capped so that a peer gone for a year does not overflow a float.
        step_s = min(options.backoff_max_s, options.backoff_min_s * 2.0 ** min(self._failures, 32))
        self._failures += 1
        return step_s * self._rng.uniform(0.5, 1.0)

    def reset(self) -> None:
        """Returns to the shortest delay, after a successful link."""
        self._failures = 0
