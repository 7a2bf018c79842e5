"""What the links report to the actor runtime about a peer that does not respond."""

from typing import NamedTuple


class Silence(NamedTuple):
    """A peer has left a ping unanswered, or its link has broken.

    Attributes:
        since_ns: a monotonic time after which no byte of the peer has been read.
        is_refused: its port has refused a connection since, because its process has ended or a firewall rejects it.
        is_unreachable: its machine has not responded to new connections, so its process is not merely slow.
    """

    since_ns: int
    is_refused: bool = False
    is_unreachable: bool = False
