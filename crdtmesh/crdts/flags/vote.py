"""Vote: each replica holds one ballot, yes or no, and the reader decides whose ballots are counted.

State: DotFun from dot to the ballot of the dot's replica. A replica writes its ballot under a fresh dot and supersedes
only its own previous dot.
Join: that of DotFun. Value: the tally of all ballots, `{"against": 1, "for": 2}`. This includes replicas that have
left, because cluster membership is not part of the state. A plain read therefore cannot determine a majority.

`tally` takes the replica ids of the members, as the caller sees them, and counts only their ballots. Two nodes can get
different results while their views of the membership differ. A node gets a new replica id at each start, so after a
restart its earlier ballot is not tallied and it must vote again.

Conflicts: no replica overwrites another's ballot. `withdraw` removes the local ballot. `reset`, and the removal of the
key, remove the ballots that they have seen; a ballot that is cast or changed concurrently survives. Casting the same
ballot again is a no-op.

A removal leaves only the dots in the context. Size: one ballot for each replica id that voted since the last reset.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import ClassVar, Final

from crdtmesh.crdts.core.base import Delta, Mutation
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dot_funs import DotFunType, own_dots, slots, written
from crdtmesh.crdts.core.dots import Dot, ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidOperation, shorten

VoteStore = dict[Dot, bool]


@dataclass(frozen=True, slots=True, kw_only=True)
class Tally:
    """The vote counts among a given set of members.

    Attributes:
        members: number of members.
        votes_for: number of members that voted yes.
        votes_against: number of members that voted no. The remaining members have not voted.
    """

    members: int
    votes_for: int
    votes_against: int

    @property
    def is_any(self) -> bool:
        """Whether at least one member says yes."""
        return self.votes_for > 0

    @property
    def is_majority(self) -> bool:
        """Whether more than half of all members, including those that have not voted, say yes."""
        return 2 * self.votes_for > self.members

    @property
    def is_unanimous(self) -> bool:
        """Whether there are members and all of them say yes."""
        return 0 < self.members == self.votes_for


class Vote(DotFunType[bool]):
    """Each replica holds one ballot, yes or no. Nobody overwrites another's.

    ```
    A   vote(True) ────────────────┐          {"for": 2, "against": 1}
    B   vote(True) ────────────────┼─ sync ─  on all three
    C   vote(True), vote(False) ───┘
    ```

    - `vote(yes)`: casts this replica's ballot and replaces its previous ballot; repeating a ballot has no effect
    - `withdraw()`: removes this replica's ballot
    - `reset()`: removes all ballots that it has seen; a ballot cast or changed concurrently survives

    Reads as the tally of all ballots. This includes nodes that have left, because cluster membership is not part of the
    state. In Python, `VOTE.tally(store, table, members)` counts only the ballots of the given current replica ids, and
    its result has `is_any`, `is_majority` and `is_unanimous`. Two nodes can get different results while they see
    different members. A restarted node has a new replica id: it has not voted until it votes again. Removing the key
    does what `reset` does.
    """

    name: ClassVar[str] = "Vote"
    operations: ClassVar[Mapping[str, tuple[str, ...]]] = {"vote": ("yes",), "withdraw": (), "reset": ()}
    removal: ClassVar[str] = "reset"

    def _write(self, store: VoteStore, operation: Operation, mutation: Mutation) -> Delta[VoteStore] | None:
        own = own_dots(store, mutation.replica)
        if operation.name == "withdraw":
            return Delta({}, CausalContext(mutation.table, (mutation.next_dot(), *own))) if own else None
        ballot = operation.arguments[0]
        if not isinstance(ballot, bool):
            raise InvalidOperation(f"Vote.vote takes True or False, got {shorten(ballot)}; withdraw takes a vote back")
        if own and store[max(own)] == ballot:
            return None
        return written(mutation, ballot, own)

    def value(self, store: VoteStore) -> dict[str, PlainValue]:
        """Returns the numbers of yes and no ballots of all replicas, including former members."""
        ballots = list(slots(store).values())
        return {"against": ballots.count(False), "for": ballots.count(True)}

    def tally(self, store: VoteStore, table: ReplicaTable, members: Iterable[bytes]) -> Tally:
        """Counts the ballots of the given members.

        Args:
            store: the ballots.
            table: the table of the store's dots.
            members: the current replica id of each member.
        """
        ballots = slots(store)
        replica_ids = set(members)
        cast = [ballots.get(table.find(replica_id) or 0) for replica_id in replica_ids]
        return Tally(members=len(replica_ids), votes_for=cast.count(True), votes_against=cast.count(False))

    def _write_payload(self, writer: Writer, payload: bool) -> None:
        writer.integer(int(payload))

    def _read_payload(self, reader: Reader, dot: Dot) -> bool:
        return reader.integer(1) == 1


VOTE: Final = Vote()
"""The data type's only instance."""
