"""Paxos ballots: they order the activations that write one entry, regardless of the clocks.

Before its first write, an activation asks a majority of the voters to promise its ballot. These voters then confirm no
write under a lower ballot. If two activations both believe that they are the only one, the activation with the lower
ballot cannot get a majority:

    A writes at n0, with promises from n0 and n1. n1 and n2 then promise a higher ballot to B.
    A's next write reaches n1, which refuses it. Without the promise n0 and n1 would confirm it, unknown to B.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.core.dots import REPLICA_ID_BYTES

_COUNTER_BYTES: Final = 8

BALLOT_BYTES: Final = _COUNTER_BYTES + REPLICA_ID_BYTES

COUNTER_MAX: Final = (1 << 63) - 1


class Ballot(NamedTuple):
    """A position in the order of activations. Ballots are compared as tuples.

    Attributes:
        counter: greater than any counter that the proposing process had used, or had seen for this entry.
        replica_id: identifies the proposing node's process, so that no two nodes have the same ballot.
    """

    counter: int
    replica_id: bytes

    def preempts(self, other: Ballot) -> bool:
        """Returns whether a voter that has promised `other` may promise this ballot.

        The counter must be strictly greater; the replica id does not break ties. A register's version is derived from
        the counter alone, and locks use versions as fencing tokens, which must differ between holders.
        """
        return self.counter > other.counter

    def encode(self) -> bytes:
        """Returns the ballot as `BALLOT_BYTES` bytes that sort in ballot order."""
        return self.counter.to_bytes(_COUNTER_BYTES, "big") + self.replica_id


NO_BALLOT: Final = Ballot(0, bytes(REPLICA_ID_BYTES))
"""Lower than every other ballot. Used for writes that had no prepare phase."""


def ballot_of(data: bytes) -> Ballot:
    """Decodes a ballot from the first `BALLOT_BYTES` bytes."""
    return Ballot(int.from_bytes(data[:_COUNTER_BYTES], "big"), data[_COUNTER_BYTES:BALLOT_BYTES])
