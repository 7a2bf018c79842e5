"""Claim of an activation on its opaque state: the ballot of its writes, and for how long the state counts as agreed.

A majority promises the ballot. Another activation that is promised a higher one has overtaken this claim.
"""

from typing import Final

from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.runtime.state.state_lineage import NO_STAMP, WRITES_MAX

REVALIDATE_NS: Final = 2_000_000_000
"""How long an activation goes on without word of a majority: well below the five seconds after which the others give a
silent node up at the earliest, and far above the time between two calls of a busy actor, which pays nothing for it."""

READ_STALENESS_NS: Final = 200_000_000
"""How long it shows its state without asking again. A busy reader asks five times a second, which it does not notice.
An activation that was overtaken is told so within that time where its node has a link: longer than that a caller could
be shown less than another one was told before."""

_FOREVER: Final = 1 << 63


class Claim:
    """The word of a majority on the state of one activation; a state that merges is never asked for, and is fresh.

    Attributes:
        ballot: that a majority has promised; none while not all voters compare ballots.
        ballot_bytes: the same, as stamps begin.
        is_agreed: writes are under a ballot, and so in one order with those of other activations.
        stamp: of the latest write under the ballot; empty when there was none.
        write_count: how many writes there were under the ballot.
        has_news: a majority is to be asked before the activation goes on: somebody else has changed the state since it
            was loaded, perhaps under a higher ballot; or the ballot has no number left for a write.
        overtaken: how often others took a higher ballot before a write was confirmed, since one was.
        is_refused: the present ballot is one of those.
        fresh_until_ns: until when the state is taken for that of a majority.
        seen_until_ns: until when it is shown as that.
        asked_ns: when a majority was last asked for the state.
        told_ns: when the last write of the activation set out to a majority.
    """

    __slots__ = (
        "asked_ns",
        "ballot",
        "ballot_bytes",
        "fresh_until_ns",
        "is_agreed",
        "is_refused",
        "needs_reload",
        "preemptions",
        "seen_until_ns",
        "stamp",
        "write_count",
        "write_sent_ns",
    )

    def __init__(self, *, asks_majority: bool) -> None:
        self.fresh_until_ns = self.seen_until_ns = 0 if asks_majority else _FOREVER
        self.ballot, self.is_agreed = NO_BALLOT, False
        self.ballot_bytes = b""
        self.stamp = NO_STAMP
        self.write_count = 0
        self.needs_reload = False
        self.preemptions = 0
        self.is_refused = False
        self.asked_ns = self.write_sent_ns = 0

    def is_fresh(self, now_ns: int) -> bool:
        """Whether the activation may go on without asking a majority."""
        return self.fresh_until_ns > now_ns and not self.needs_reload

    def changed(self) -> None:
        """Somebody else changed the entry."""
        self.needs_reload = self.is_agreed

    def wrote(self, written: bytes) -> None:
        """The activation changed the entry, by a write with this stamp."""
        self.stamp = written
        self.write_count += 1
        if self.write_count >= WRITES_MAX and self.is_agreed:
            self.needs_reload = True

    def promised(self, ballot: Ballot) -> bool:
        """A majority has promised a ballot; whether it is a new one, under which nothing was written yet."""
        self.needs_reload = False
        if ballot == self.ballot:
            return False
        self.ballot, self.is_agreed = ballot, ballot is not NO_BALLOT
        self.ballot_bytes = ballot.encode()
        self.stamp = NO_STAMP
        self.write_count = 0
        self.is_refused = False
        return True

    def refused(self) -> None:
        """Others took a higher ballot before a write was confirmed; their own write may have come before this."""
        self.preemptions += not self.is_refused
        self.is_refused = self.needs_reload = True

    def confirm(self, asked_ns: int, at_ns: int = 0) -> None:
        """A majority had the state, and no newer one, after it was asked; the answer may count from when it came."""
        self.fresh_until_ns = max(self.fresh_until_ns, (at_ns or asked_ns) + REVALIDATE_NS)
        self.seen_until_ns = max(self.seen_until_ns, asked_ns + READ_STALENESS_NS)
