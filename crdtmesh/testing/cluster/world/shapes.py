"""The delays and error rates of simulated networks and disks."""

from dataclasses import dataclass

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS


@dataclass(frozen=True, slots=True, kw_only=True)
class PathShape:
    """How packets travel from one node to another. Probabilities are for each packet.

    Attributes:
        delay_ns_min: shortest delay.
        delay_ns_max: longest delay, except for packets in the tail.
        tail: probability of a delay up to `tail_ns_max` instead.
        tail_ns_max: longest delay of packets in the tail.
        loss: probability that a packet is lost.
        duplication: probability that it is delivered twice.
        reordering: probability that it is held back for up to ten times the longest delay.
        corruption: probability that one of its bits is flipped.
        bytes_per_s: the path's bandwidth; 0 for unlimited.
        is_shared: all paths to one node share that bandwidth, as behind one line.
    """

    delay_ns_min: int = MILLISECOND_NS // 2
    delay_ns_max: int = 2 * MILLISECOND_NS
    tail: float = 0.0
    tail_ns_max: int = 0
    loss: float = 0.0
    duplication: float = 0.0
    reordering: float = 0.0
    corruption: float = 0.0
    bytes_per_s: int = 0
    is_shared: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskShape:
    """How long a transaction takes until it is on disk, and how often it fails."""

    sync_ns_min: int = MILLISECOND_NS // 2
    sync_ns_max: int = 5 * MILLISECOND_NS
    slow: float = 0.0
    slow_ns_max: int = 0
    error: float = 0.0
