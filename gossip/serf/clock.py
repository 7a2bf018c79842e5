"""The Lamport clock that orders the messages of a Serf cluster."""

TIME_MAX = 2**63
"""Times are u64 on the wire. Those in the upper half are refused, so a forged one can't make anyone's clock wrap."""

TIME_CLAIM_MAX = 2**62
"""The highest time accepted from a peer. The range above it is larger than this node can ever use up."""

TIME_JUMP_MAX = 2**32
"""How far a received time may be ahead of ours. A partitioned cluster needs 50 days at 1,000 events a second to drift
that far apart, and an attacker needs a billion forged messages to exhaust the range."""


class LamportClock:
    """Counts the messages that were sent or seen; starts at 1.

    Source: Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System" (1978).
    """

    def __init__(self) -> None:
        self.time = 1

    def increment(self) -> int:
        """The time before, for a message that leaves now; the clock goes on by one."""
        self.time += 1
        return self.time - 1

    def allows(self, time: int) -> bool:
        """Whether a time of somebody else is plausible; others are to be dropped with the message that bears them."""
        return time <= min(self.time + TIME_JUMP_MAX, TIME_CLAIM_MAX)

    def witness(self, time: int) -> None:
        """Moves past a time that somebody else used."""
        self.time = max(self.time, time + 1)
