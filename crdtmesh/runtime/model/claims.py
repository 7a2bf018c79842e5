"""An activation's claim on its opaque state: the ballot of its writes, and how long it may trust its local value.

A majority of the voters promises the ballot, as in Paxos. The claim is preempted if they promise a higher ballot to
another activation.
"""

from typing import Final

from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.runtime.state.state_lineage import NO_STAMP, WRITES_MAX, Lineage, stamp

REVALIDATE_NS: Final = 2_000_000_000
"""How long an activation may keep running turns after a majority last confirmed that its ballot is current.

Peers take over the actors of a node that has been silent for this long. If they do so earlier, voters refuse its
writes. A busy actor never has to ask, because each of its confirmed writes renews the confirmation.
"""

READ_STALENESS_NS: Final = 200_000_000
"""How long an activation may answer read-only calls after a majority last confirmed that its ballot is current.

This bounds stale reads: if another node has taken over the actor, the old activation returns outdated values for at
most this long. An actor that is read constantly sends only five confirmation requests per second.
"""

_FOREVER: Final = 1 << 63


class Claim:
    """An activation's Paxos ballot for its opaque state, and the time for which it may trust its local value.

    If the state needs no majority, as with a CRDT, there is no ballot and `is_fresh` is always True.

    Attributes:
        ballot: the ballot that a majority has promised; `NO_BALLOT` until all voters support ballots.
        ballot_bytes: the encoded ballot. A write's *stamp* is this prefix, followed by the number of the write.
        snapshot_ballot: the encoded ballot under which the turns in flight read the state.
        has_ballot: writes use a ballot, so they are totally ordered with the writes of other activations.
        first_counter: the counter of the ballot since which no other activation has written. An activation takes a
            new ballot after `WRITES_MAX` writes, which does not outdate what it has read from a majority.
        stamp: identifies the latest write under this ballot; empty if there was none.
        write_count: number of writes under this ballot.
        needs_reload: the activation must reload the state from a majority before its next turn. Either another writer
            has changed the state, possibly under a higher ballot, the ballot's write numbers are used up, or the
            node has returned and is behind.
        preemptions: number of this activation's ballots that were preempted since the last confirmation.
        is_refused: the current ballot has been preempted, and is already counted in `preemptions`.
        fresh_until_ns: until when turns may run without a new majority confirmation.
        seen_until_ns: until when read-only calls are answered without a new majority confirmation.
        asked_ns: when the state was last requested from a majority.
        expired_ns: confirmations that were requested before this time do not count.
        write_sent_ns: when the activation's latest write was sent to a majority.
    """

    __slots__ = (
        "asked_ns",
        "ballot",
        "ballot_bytes",
        "expired_ns",
        "first_counter",
        "fresh_until_ns",
        "has_ballot",
        "is_refused",
        "needs_reload",
        "preemptions",
        "seen_until_ns",
        "snapshot_ballot",
        "stamp",
        "write_count",
        "write_sent_ns",
    )

    def __init__(self, *, asks_majority: bool) -> None:
        self.fresh_until_ns = self.seen_until_ns = 0 if asks_majority else _FOREVER
        self.ballot, self.has_ballot = NO_BALLOT, False
        self.ballot_bytes = self.snapshot_ballot = b""
        self.stamp = NO_STAMP
        self.first_counter = 0
        self.write_count = 0
        self.needs_reload = False
        self.preemptions = 0
        self.is_refused = False
        self.asked_ns = self.write_sent_ns = self.expired_ns = 0

    def is_fresh(self, now_ns: int) -> bool:
        """Returns True if the activation may run a turn without asking a majority."""
        return self.fresh_until_ns > now_ns and not self.needs_reload

    def changed(self) -> None:
        """Records that another writer has changed the actor's state, which an activation with a ballot must reload."""
        self.needs_reload |= self.has_ballot

    def next_lineage(self, lineage: Lineage, wall_ms: int) -> Lineage:
        """Returns the lineage of the next write under this ballot, which replaces a value with `lineage`."""
        written = stamp(self.ballot_bytes, self.write_count)
        return lineage.written(written, wall_ms=wall_ms)

    def wrote(self, written: bytes) -> None:
        """Records a write by this activation. `written` is the write's stamp: its ballot and its number."""
        self.stamp = written
        self.write_count += 1
        if self.write_count >= WRITES_MAX and self.has_ballot:
            self.needs_reload = True

    def promised(self, ballot: Ballot) -> bool:
        """Records the ballot that a majority has promised. Returns True if it differs from the previous ballot."""
        self.needs_reload = False
        if ballot == self.ballot:
            return False
        self.ballot, self.has_ballot = ballot, ballot is not NO_BALLOT
        self.ballot_bytes = ballot.encode()
        self.stamp = NO_STAMP
        self.write_count = 0
        self.is_refused = False
        return True

    def refused(self) -> None:
        """Records that a write was preempted by a higher ballot.

        The activation must reload the state before its next turn. Waiting for `changed` to demand that is not enough:
        if the other activation's write has already arrived, `changed` is not called again.
        """
        self.preemptions += not self.is_refused
        self.is_refused = self.needs_reload = True

    def expire(self, now_ns: int) -> None:
        """Discards all confirmations, including those that are still in flight."""
        self.fresh_until_ns = self.seen_until_ns = 0
        self.expired_ns = now_ns

    def confirm(self, asked_ns: int, at_ns: int = 0) -> None:
        """Records that a majority had this state, and no newer one, at some time after `asked_ns`.

        `asked_ns` is when the request was sent. `at_ns` is when the response arrived, and defaults to `asked_ns`. Turns
        may run for `REVALIDATE_NS` from `at_ns`. Read-only calls may be answered for `READ_STALENESS_NS` from
        `asked_ns`.
        """
        if asked_ns < self.expired_ns:
            return
        self.fresh_until_ns = max(self.fresh_until_ns, (at_ns or asked_ns) + REVALIDATE_NS)
        self.seen_until_ns = max(self.seen_until_ns, asked_ns + READ_STALENESS_NS)
