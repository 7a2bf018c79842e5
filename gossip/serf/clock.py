"""The Lamport clock that orders the messages of a Serf cluster."""

TIME_MAX = 2**63
"""Times are u64 on the wire. The upper half is rejected, so that a forged time cannot make a clock wrap."""

TIME_CLAIM_MAX = 2**62
"""The highest time accepted from a peer. The range above it is larger than this node can ever use up."""

TIME_JUMP_MAX = 2**32
"""How far a received Lamport time may be ahead of ours.

At 1,000 events a second, the sides of a partition need 50 days to drift that far apart. An attacker needs a billion
forged messages to exhaust the range of times.
"""


class LamportClock:
    """Counts the messages that were sent or seen; starts at 1.

    Source: Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System" (1978).
    """

    def __init__(self) -> None:
        self.time = 1

    def increment(self) -> int:
        """Advances the clock, and returns its previous value as the time of an outgoing message."""
        self.time += 1
        return self.time - 1

    def allows(self, time: int) -> bool:
        """Whether a received time is plausible. The caller must drop a message with an implausible time."""
        return time <= min(self.time + TIME_JUMP_MAX, TIME_CLAIM_MAX)

    def witness(self, time: int) -> None:
        """Advances the clock past a received time."""
        self.time = max(self.time, time + 1)
