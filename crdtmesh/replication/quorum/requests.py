"""Requests of the coordinator: each is one question to the voters, with the calls that wait for it."""

from collections.abc import Hashable, Iterable
from typing import Final, NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import Level
from crdtmesh.replication.outputs import Committed, EntryKey, ReadAt
from crdtmesh.replication.quorum.messages import Claim
from crdtmesh.replication.state.shard import Shard

ASK_AGAIN_NS: Final = 10_000_000_000
"""Interval at which a write's request is repeated. A voter may have lost or ignored the first two, and the write of a
durable call would otherwise wait for its deadline of ten minutes."""


class Waiter(NamedTuple):
    """A call that waits for a level.

    Attributes:
        level: to be reached.
        deadline_ns: when it is told that the time is over.
        event: its answer when the level is reached.
        claims: the ballots under which it wrote, one for each entry that has one.
    """

    ticket: Hashable
    level: Level
    deadline_ns: int
    event: Committed | ReadAt
    claims: tuple[Claim, ...] = ()


class Batch:
    """Events that voters are asked to confirm, all in one question.

    Attributes:
        number: names it to the voters.
        events: to be confirmed.
        waiters: the calls that wait.
        acks: peers that confirmed, each once.
        asked: peers that were asked over the link that is up now.
        is_own_done: this node has the events on disk.
        widen_ns: when further voters are asked; None when that was done.
        again_ns: when the voters that have not answered are asked again, after that.
        claims: the ballots under which the events were written, each once.
        refused: by claim, the voters that have promised a higher ballot, this node among them.
        patient_until_ns: until then voters that are away may come back, and decide between those that confirm and those
            that refuse.
    """

    __slots__ = (
        "acks",
        "again_ns",
        "asked",
        "claims",
        "events",
        "is_own_done",
        "number",
        "patient_until_ns",
        "refused",
        "shard",
        "waiters",
        "widen_ns",
    )

    def __init__(self, number: int, shard: Shard, events: CausalContext, *, widen_ns: int) -> None:
        self.number = number
        self.shard = shard
        self.events = events
        self.waiters: list[Waiter] = []
        self.acks: dict[str, None] = {}
        self.asked: dict[str, None] = {}
        self.is_own_done = False
        self.widen_ns: int | None = widen_ns
        self.patient_until_ns = widen_ns
        self.again_ns = widen_ns + ASK_AGAIN_NS
        self.claims: dict[Claim, None] = {}
        self.refused: dict[Claim, dict[str, None]] = {}

    @property
    def has_no_ballot(self) -> bool:
        """Whether it claims that no ballot was promised; voters that don't know ballots can confirm that, too."""
        return bool(self.claims) and all(claim.ballot == NO_BALLOT for claim in self.claims)

    def begin_again(self, number: int) -> None:
        """Asks all voters: the list is another one, and answers of two lists make no majority."""
        self.number = number
        self.widen_ns = None
        for told in (self.acks, self.asked, self.refused):
            told.clear()

    def counted(self, voters: frozenset[str], *, own_counts: bool) -> int:
        """How many voters have the events: each peer once, by the name of its link, and this node if it counts."""
        return count(self.acks, voters) + (own_counts and self.is_own_done)

    @property
    def due_ns(self) -> int:
        """When to look at the batch again, while calls wait."""
        deadline_ns = min(waiter.deadline_ns for waiter in self.waiters)
        return min(self.again_ns if self.widen_ns is None else self.widen_ns, deadline_ns)

    def refusals(self, claims: tuple[Claim, ...], voters: frozenset[str]) -> int:
        """How many of the voters that have the events do not confirm them under all of these claims."""
        if not self.refused:
            return 0
        return count({peer: None for claim in claims for peer in self.refused.get(claim, ())}, voters)

    def away(self, voters: frozenset[str], kernel: Kernel) -> int:
        """How many voters have no link, once they had some time to come back.

        Of seven voters one has left for good, three confirm, and three have promised a higher ballot, which may never
        be used: if all waited for the seventh, the entry could not be read any more.
        """
        if kernel.now_ns < self.patient_until_ns:
            return 0
        return len(voters.difference(self.acks, kernel.outbox.peers, (kernel.node,)))


class QuorumRead:
    """A read that asks voters for their states of an entry, or of all entries of a shard below a prefix.

    Attributes:
        number: names it to the voters.
        key: the entry; with an empty type, the prefix of the keys.
        shard: the number of the shard.
        level: how many voters are asked for.
        deadline_ns: when the time is over.
        shows_value: answer with the value; False for a write without effect and a read of many entries, which only
            need the state to be here.
        answers: by peer, the events that it had applied; those of the entry are applied here.
        asked: peers that were asked over the link that is up now.
        is_wide: all voters are asked, and not only as many as are needed.
        again_ns: when all are asked, and those that have not answered once more.
        patience_ns: the time until then; it doubles each time.
        ballot: that the voters are asked to promise; None for a mere read.
        has_no_ballot: voters that have promised a ballot refuse the read, which takes a ballot then.
        refusals: how often a higher one was promised already.
        resume_ns: when a refused ballot is followed by a higher one: 0 for the next tick, None while none was refused.
    """

    __slots__ = (
        "again_ns",
        "answers",
        "asked",
        "ballot",
        "deadline_ns",
        "has_no_ballot",
        "is_wide",
        "key",
        "level",
        "number",
        "patience_ns",
        "refusals",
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
        self.answers: dict[str, CausalContext] = {}
        self.asked: dict[str, None] = {}
        self.is_wide = False
        self.again_ns = self.patience_ns = 0

    def begin_again(self, number: int) -> None:
        """Asks all voters: answers for another ballot, or under another list, don't count."""
        self.number = number
        self.is_wide = True
        self.answers.clear()
        self.asked.clear()

    def wait(self, patience_ns: int, *, now_ns: int) -> None:
        """Waits so long before voters are asked again."""
        self.patience_ns, self.again_ns = patience_ns, now_ns + patience_ns

    @property
    def due_ns(self) -> int:
        """When to look at the read again."""
        due_ns = min(self.deadline_ns, self.again_ns)
        return due_ns if self.resume_ns is None else min(due_ns, self.resume_ns)


def count(peers: Iterable[str], voters: frozenset[str]) -> int:
    """How many of these peers are voters."""
    return sum(peer in voters for peer in peers)
