"""State of the coordinator's open requests: write batches, quorum reads, and the calls that wait for them."""

from collections.abc import Hashable, Iterable
from random import Random
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import Level
from crdtmesh.replication.outputs import Committed, EntryKey, ReadAt
from crdtmesh.replication.quorum.messages import Claim, request_number
from crdtmesh.replication.state.shards.shard import Shard

# A request first goes only to as many voters as its level needs. After 1/WIDEN_PART of its timeout it is *widened*:
# sent to all voters.
WIDEN_PART: Final = 5

# Limit on the wait before a request is sent to all voters. Without it, a call with a timeout of an hour would wait 12
# minutes for one slow voter. The value is far above an intercontinental round trip.
WIDEN_NS_MAX: Final = 2_000_000_000

HEDGE_NS: Final = 100_000_000
"""How long a request waits for the voters that were asked first, before the other voters are asked too.

This bounds the pause when a voter falls silent. Unlike widening, hedging repeats nothing and sends no entries, so on a
slow network or a busy machine it costs only one small request for each further voter.
"""

# Bits of the random number at which request numbers start in each process, so that late responses to requests from
# before a restart are ignored. Only the low bits enter a request number.
_RANDOM_BITS: Final = 58

ASK_AGAIN_NS: Final = 10_000_000_000
"""Interval at which a quorum write is sent again to the voters that have not responded.

Without it, lost requests would make the write wait until its deadline, which is ten minutes for a durable call.
"""


class RequestNumbers:
    """Issues the numbers that match the voters' responses to this node's requests.

    Attributes:
        configuration_id: the hash of the voter list. It is embedded in each number, so that voters can check it.
    """

    def __init__(self, configuration_id: int, rng: Random) -> None:
        self.configuration_id = configuration_id
        self._counter = rng.getrandbits(_RANDOM_BITS)

    def next(self, *, has_no_ballot: bool = False) -> int:
        """Returns an unused number. With `has_no_ballot`, a voter that has promised a ballot refuses the request."""
        self._counter += 1
        return request_number(self.configuration_id, self._counter, has_no_ballot=has_no_ballot)


class Waiter(NamedTuple):
    """A call that waits for a consistency level.

    Attributes:
        deadline_ns: when the call times out.
        event: emitted when the level is reached.
        claims: the ballots under which the call wrote, one for each entry that has a ballot.
    """

    ticket: Hashable
    level: Level
    deadline_ns: int
    event: Committed | ReadAt
    claims: tuple[Claim, ...] = ()


class Batch:
    """Events of one shard that voters are asked to confirm in a single request.

    Attributes:
        number: the request number.
        waiters: the calls that wait for the confirmation.
        acks: peers that have confirmed the events.
        asked: peers that were sent the request over their current link.
        is_own_done: whether this node has the events on disk.
        hedge_ns: when the voters that were not needed at first are asked too; None once that has happened.
        widen_ns: when the request goes to all voters; None once that has happened.
        again_ns: after `widen_ns`, when the request is next repeated to the voters that have not responded.
        claims: the distinct (entry, ballot) pairs under which the waiting calls wrote.
        refused: for each claim, the voters that have promised a higher ballot. This node may be among them.
        patient_until_ns: until when unreachable voters may still decide a write that some voters have confirmed and
            others have refused; see `unreachable`.
    """

    __slots__ = (
        "acks",
        "again_ns",
        "asked",
        "claims",
        "events",
        "hedge_ns",
        "is_own_done",
        "number",
        "patient_until_ns",
        "refused",
        "shard",
        "waiters",
        "widen_ns",
    )

    def __init__(self, number: int, shard: Shard, events: CausalContext, *, now_ns: int, widen_ns: int) -> None:
        self.number = number
        self.shard = shard
        self.events = events
        self.waiters: list[Waiter] = []
        self.acks: dict[str, None] = {}
        self.asked: dict[str, None] = {}
        self.is_own_done = False
        self.hedge_ns: int | None = now_ns + HEDGE_NS
        self.widen_ns: int | None = widen_ns
        self.patient_until_ns = widen_ns
        self.again_ns = widen_ns + ASK_AGAIN_NS
        self.claims: dict[Claim, None] = {}
        self.refused: dict[Claim, dict[str, None]] = {}

    @property
    def has_no_ballot(self) -> bool:
        """Whether the batch's writes have no ballot, but must be refused by a voter that has promised one.

        Voters of releases without ballots can confirm such a batch too.
        """
        return bool(self.claims) and all(claim.ballot == NO_BALLOT for claim in self.claims)

    def begin_again(self, number: int) -> None:
        """Discards all responses, because the voter list has changed. The next request goes to all voters."""
        self.number = number
        self.widen_ns = None
        for peers in (self.acks, self.asked, self.refused):
            peers.clear()

    def counted(self, voters: frozenset[str], *, own_counts: bool) -> int:
        """Returns how many voters have the events on disk. This node is included only if `own_counts`."""
        return count(self.acks, voters) + (own_counts and self.is_own_done)

    @property
    def due_ns(self) -> int:
        """When the batch's timer must fire next. Requires at least one waiting call."""
        deadline_ns = min(waiter.deadline_ns for waiter in self.waiters)
        due_ns = min(self.again_ns if self.widen_ns is None else self.widen_ns, deadline_ns)
        return due_ns if self.hedge_ns is None else min(due_ns, self.hedge_ns)

    def refusals(self, claims: tuple[Claim, ...], voters: frozenset[str]) -> int:
        """Returns how many voters have promised a higher ballot for at least one of these writes."""
        if not self.refused:
            return 0
        return count({peer: None for claim in claims for peer in self.refused.get(claim, ())}, voters)

    def unreachable(self, voters: frozenset[str], kernel: Kernel) -> int:
        """Returns how many voters are unreachable and have not confirmed. Returns 0 before `patient_until_ns`.

        These voters are left out when deciding whether a write was preempted. Suppose that one of seven voters is
        gone permanently, three confirm, and three have promised a higher ballot that is never used. If the write waited
        for the seventh voter, the entry could never be read again.
        """
        if kernel.now_ns < self.patient_until_ns:
            return 0
        return len(voters.difference(self.acks, kernel.outbox.peers, (kernel.node,)))


class QuorumRead:
    """A read that collects the voters' states of an entry, or of all entries of a shard with a key prefix.

    Attributes:
        number: the request number.
        key: the entry, or a key prefix if its type is empty.
        shard: the shard number.
        level: determines how many voters must respond.
        deadline_ns: when the read times out.
        shows_value: whether the result includes the value. False for a write that changed nothing and for a prefix
            read, which only need the state to be present on this node.
        responses: for each peer that has responded, the events that it has applied. This node has applied that peer's
            events for the entry.
        awaited_clocks: voters whose response counts only after their wall clock, a separate message, has arrived.
        asked: peers that were sent the request over their current link.
        is_wide: whether the request goes to all voters instead of only as many as the level needs.
        hedge_ns: when the voters that were not needed at first are asked too; None if that is not pending.
        again_ns: when the request is next sent to all voters that have not responded.
        patience_ns: the current interval between repetitions. It doubles each time.
        ballot: the ballot that voters are asked to promise; None for a plain read.
        has_no_ballot: if True, a voter that has promised any ballot must refuse the read. The read is then retried with
            a ballot.
        refusals: how often the read was refused because of a higher ballot.
        resume_ns: when the backoff after a refusal ends; 0 if the next tick will choose it, None if not backing off.
    """

    __slots__ = (
        "again_ns",
        "asked",
        "awaited_clocks",
        "ballot",
        "deadline_ns",
        "has_no_ballot",
        "hedge_ns",
        "is_wide",
        "key",
        "level",
        "number",
        "patience_ns",
        "refusals",
        "responses",
        "resume_ns",
        "shard",
        "shows_value",
        "ticket",
    )

    def __init__(
        self,
        number: int,
        key: EntryKey,
        shard: int,
        *,
        ticket: Hashable,
        level: Level,
        deadline_ns: int,
        shows_value: bool,
    ) -> None:
        self.number = number
        self.key = key
        self.shard = shard
        self.ticket = ticket
        self.level = level
        self.deadline_ns = deadline_ns
        self.shows_value = shows_value
        self.ballot: Ballot | None = None
        self.has_no_ballot = False
        self.refusals = 0
        self.resume_ns: int | None = None
        self.responses: dict[str, CausalContext] = {}
        self.awaited_clocks: set[str] = set()
        self.asked: dict[str, None] = {}
        self.is_wide = False
        self.hedge_ns: int | None = None
        self.again_ns = self.patience_ns = 0

    def begin_again(self, number: int) -> None:
        """Discards all responses, because the ballot or the voter list has changed. The retry goes to all voters."""
        self.number = number
        self.is_wide = True
        self.responses.clear()
        self.asked.clear()

    @property
    def answered(self) -> list[str]:
        """The peers whose response is complete."""
        return [peer for peer in self.responses if peer not in self.awaited_clocks]

    def wait(self, patience_ns: int, *, now_ns: int) -> None:
        """Schedules the next repetition of the request `patience_ns` from now."""
        self.patience_ns, self.again_ns = patience_ns, now_ns + patience_ns

    @property
    def due_ns(self) -> int:
        """When the read's timer must fire next."""
        due_ns = min(self.deadline_ns, self.again_ns)
        if self.hedge_ns is not None:
            due_ns = min(due_ns, self.hedge_ns)
        return due_ns if self.resume_ns is None else min(due_ns, self.resume_ns)


def count(peers: Iterable[str], voters: frozenset[str]) -> int:
    """Returns how many of these peers are voters."""
    return sum(peer in voters for peer in peers)
