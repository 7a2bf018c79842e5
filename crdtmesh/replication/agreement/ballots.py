"""Ballots: they order the activations that write one entry, whatever the clocks say.

An activation asks a majority of the voters to promise its ballot before its first write. From then on a voter of that
majority confirms no write of a lower ballot. So of two activations that both take themselves for the only one, the one
with the lower ballot finds no majority:

    A writes at n0, promised by n0 and n1. B is promised a higher ballot by n1 and n2.
    A's next write reaches n1, which refuses it. Without the promise n0 and n1 would confirm it, and B never knew.
"""

from typing import Final, NamedTuple

from crdtmesh.crdts.core.dots import REPLICA_ID_BYTES

_COUNTER_BYTES: Final = 8

BALLOT_BYTES: Final = _COUNTER_BYTES + REPLICA_ID_BYTES

COUNTER_MAX: Final = (1 << 63) - 1


class Ballot(NamedTuple):
    """A place in the order of activations; compared as a tuple.

    Attributes:
        counter: greater than any that its node had seen or used.
        replica_id: of its node's run, so that no two nodes have the same ballot.
    """

    counter: int
    replica_id: bytes

    def outbids(self, other: "Ballot") -> bool:
        """Whether a voter that has promised the other ballot may promise this one: their counters must differ.

        Versions are made of the counter, and tokens of locks are versions.
        """
        return self.counter > other.counter

    def encode(self) -> bytes:
        """The ballot in `BALLOT_BYTES` bytes, whose order is that of the ballots."""
        return self.counter.to_bytes(_COUNTER_BYTES, "big") + self.replica_id


NO_BALLOT: Final = Ballot(0, bytes(REPLICA_ID_BYTES))
"""Below every other ballot: of writes that asked no voter."""


def ballot_of(data: bytes) -> Ballot:
    """The ballot in `BALLOT_BYTES` bytes."""
    return Ballot(int.from_bytes(data[:_COUNTER_BYTES], "big"), data[_COUNTER_BYTES:BALLOT_BYTES])
