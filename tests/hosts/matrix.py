"""The test matrix: each cell combines a number of hosts, a network fault and a host fault."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from tests.hosts.shape import CLEAR, Shape, Weather, between, from_to

Hosts = frozenset[int]

SIZES: Final = (3, 5, 9)


@dataclass(frozen=True, slots=True)
class NetworkFault:
    """The network fault of a cell.

    Attributes:
        does: a description.
        shape: the faults of every link.
        seconds: its duration, which is extended if the host fault takes longer.
        cut: optionally draws the links that are partitioned or get their own shape.
        turn_s: how long those links stay partitioned, and then healed, before others are drawn. With None, the same
            links stay partitioned.
        shows: the switch counters that must be positive afterwards, to prove that the fault occurred.
        sizes: the mesh sizes that it is run with.
        is_alone: whether it runs without any host fault.
        is_bearable: whether the mesh must keep working normally: no node is declared dead, and quorums respond.
    """

    does: str
    shape: Shape = CLEAR
    seconds: float = 8.0
    cut: Callable[[int, random.Random], Weather] | None = None
    turn_s: tuple[float, float] | None = None
    shows: tuple[str, ...] = ()
    sizes: tuple[int, ...] = SIZES
    is_alone: bool = False
    is_bearable: bool = False


@dataclass(frozen=True, slots=True)
class HostFault:
    """A fault that hits one host or all hosts.

    Attributes:
        does: a description.
        seconds: its duration.
        sizes: the mesh sizes that it is run with.
        hits_all: whether it hits every host.
        is_rolling: whether it is a rolling restart on a healthy network.
        is_update: whether that restart upgrades nodes of the previous release.
        has_sdks: whether actors in Go and TypeScript run too.
    """

    name: str
    does: str
    seconds: float = 4.0
    sizes: tuple[int, ...] = SIZES
    hits_all: bool = False
    is_rolling: bool = False
    is_update: bool = False
    has_sdks: bool = False


@dataclass(frozen=True, slots=True)
class Cell:
    """One cell of the test matrix. `seconds` is the duration of its faults."""

    size: int
    network: str
    process: str
    seconds: float

    @property
    def name(self) -> str:
        """The name that selects the cell and identifies its result."""
        return f"{self.size}-{self.network}-{self.process}"

    @property
    def is_connected(self) -> bool:
        """Whether all hosts keep running and stay reachable during the faults, even if over bad links."""
        is_running = not self.host_fault.hits_all and self.process not in {"kill", "pause", "wipe"}
        return is_running and (self.network_fault.cut is None or self.network_fault.is_bearable)

    @property
    def network_fault(self) -> NetworkFault:
        """The cell's network fault."""
        return NETWORKS[self.network]

    @property
    def host_fault(self) -> HostFault:
        """The cell's host fault."""
        return PROCESSES[self.process]


def halves(size: int, rng: random.Random) -> tuple[Hosts, Hosts]:
    """Splits the hosts into two groups. With an odd number, the second group is larger."""
    order = rng.sample(range(size), size)
    return frozenset(order[: size // 2]), frozenset(order[size // 2 :])


def split(size: int, rng: random.Random) -> Weather:
    """Partitions the mesh into two halves."""
    return Weather().cutting(between(*halves(size, rng)))


def sites(size: int, rng: random.Random) -> Weather:
    """Places the two halves at separate sites, connected by an internet link."""
    line = Shape(delay_s=0.150, jitter_s=0.010, loss=0.02)
    return Weather(links=dict.fromkeys(sorted(between(*halves(size, rng))), line))


def one_way(size: int, rng: random.Random) -> Weather:
    """One host receives from all others, but half of them (at least one) receive nothing from it."""
    silent, *others = rng.sample(range(size), size)
    return Weather().cutting(from_to(frozenset({silent}), frozenset(others[: max(1, (size - 1) // 2)])))


def bridge(size: int, rng: random.Random) -> Weather:
    """Partitions the mesh into two halves, except for one host that reaches both."""
    order = rng.sample(range(size), size)
    middle = (size - 1) // 2
    return Weather().cutting(between(frozenset(order[:middle]), frozenset(order[middle:-1])))


def single(size: int, rng: random.Random) -> Weather:
    """Partitions one host from all others."""
    alone = frozenset({rng.randrange(size)})
    return Weather().cutting(between(alone, frozenset(range(size)) - alone))


def full(size: int, _: random.Random) -> Weather:
    """Partitions every host from every other."""
    return Weather().cutting(frozenset((a, b) for a in range(size) for b in range(size) if a != b))


def ring(size: int, rng: random.Random) -> Weather:
    """Each host reaches two neighbours only."""
    order = rng.sample(range(size), size)
    pairs = {(order[a], order[b]) for a in range(size) for b in range(size) if (a - b) % size not in {0, 1, size - 1}}
    return Weather().cutting(frozenset(pairs))


# Long enough for the other nodes to declare a host dead and run its actors for a while.
TAKE_OVER_S: Final = 10.0

NETWORKS: Final[dict[str, NetworkFault]] = {
    "clean": NetworkFault("nothing"),
    "wan": NetworkFault(
        "40 to 50 ms of latency, 1 % delayed by 0.5 s, 2 % lost, 2 % reordered; 4 Mbit/s",
        Shape(
            delay_s=0.040,
            jitter_s=0.010,
            tail=0.01,
            tail_s=0.5,
            loss=0.02,
            reordering=0.02,
            hold_s=0.030,
            rate_bytes_s=500_000,
        ),
        shows=("delayed", "lost"),
    ),
    "loss": NetworkFault(
        "20 % lost, 5 % doubled, 5 % reordered, 0.1 % damaged",
        Shape(loss=0.20, duplication=0.05, reordering=0.05, hold_s=0.010, corruption=0.001),
        shows=("lost", "duplicated"),
    ),
    "split": NetworkFault(
        "two halves; 20 s, and 60 s when nothing else happens", seconds=20.0, cut=split, shows=("cut",)
    ),
    "sites": NetworkFault(
        "two sites, 150 to 160 ms and 2 % loss in each direction; no node may be declared dead",
        seconds=60.0,
        cut=sites,
        shows=("delayed", "lost"),
        sizes=(3, 5),
        is_alone=True,
        is_bearable=True,
    ),
    "oneway": NetworkFault("one host's packets to half of the others are lost", cut=one_way, shows=("cut",)),
    "flapping": NetworkFault(
        "two halves, partitioned and healed every 2 s", cut=split, turn_s=(2.0, 2.0), shows=("cut",)
    ),
    "bridge": NetworkFault("two halves that reach each other through one host only", cut=bridge, shows=("cut",)),
    "single": NetworkFault(
        "one host after the other is partitioned for 10 s, in which the others take its actors over",
        seconds=36.0,
        cut=single,
        turn_s=(TAKE_OVER_S, 2.0),
        shows=("cut",),
        sizes=(3, 5),
        is_alone=True,
    ),
    "full": NetworkFault(
        "nobody reaches anybody, in turns of 10 s",
        seconds=24.0,
        cut=full,
        turn_s=(TAKE_OVER_S, 2.0),
        shows=("cut",),
        sizes=(3,),
        is_alone=True,
    ),
    "ring": NetworkFault(
        "each host reaches two neighbours only, others in each turn of 10 s",
        seconds=24.0,
        cut=ring,
        turn_s=(TAKE_OVER_S, 2.0),
        shows=("cut",),
        sizes=(5,),
        is_alone=True,
    ),
}
"""By name. Those named `wan` and `loss` do a little of everything else that such cables do."""

SPLIT_ALONE_S: Final = 60.0
"""How long halves are split when nothing else happens."""

PROCESSES: Final[dict[str, HostFault]] = {
    "none": HostFault("none", "nothing", 0.0),
    "kill": HostFault("kill", "SIGKILL; started again with its data while the network is still bad"),
    "pause": HostFault("pause", "SIGSTOP for 16 s or more, then SIGCONT", 20.0),
    "diskfull": HostFault(
        "diskfull", "its file system is filled soon after a restart; restarted with space at the end"
    ),
    "syncerror": HostFault("syncerror", "the kernel answers `fsync` with EIO (strace); restarted at the end"),
    "wipe": HostFault(
        "wipe", "SIGKILL, and its disk is lost; started with an empty one while the network is still bad"
    ),
    "blackout": HostFault("blackout", "SIGKILL, to all others too; all started again at once", hits_all=True),
    "sdks": HostFault(
        "sdks",
        "as `update`, with actors and clients in Go and TypeScript beside two nodes, which are then restarted",
        sizes=(3,),
        hits_all=True,
        is_rolling=True,
        is_update=True,
        has_sdks=True,
    ),
    "update": HostFault(
        "update",
        "as `restart`, from nodes of the previous release to nodes of this checkout",
        sizes=(3,),
        hits_all=True,
        is_rolling=True,
        is_update=True,
    ),
    "restart": HostFault(
        "restart",
        "SIGTERM and a start, to one node after the other, each when the one before is linked again",
        sizes=(3,),
        hits_all=True,
        is_rolling=True,
    ),
}
"""By name."""

BRIEF: Final = (
    "3-clean-blackout",
    "3-loss-kill",
    "3-split-diskfull",
    "3-oneway-syncerror",
    "3-wan-pause",
    "3-bridge-none",
    "3-clean-wipe",
)
BRIEF_SECONDS: Final = 6.0


def whole() -> Iterator[Cell]:
    """Returns all cells in execution order. Cells that share a mesh are adjacent."""
    for size in SIZES:
        pairs = [(network, process) for network in NETWORKS for process in PROCESSES if _go(size, network, process)]
        for network, process in sorted(pairs, key=lambda pair: PROCESSES[pair[1]].is_rolling):
            is_alone = network == "split" and process == "none"
            lasts_s = max(NETWORKS[network].seconds, PROCESSES[process].seconds + 2.0)
            yield Cell(size, network, process, SPLIT_ALONE_S if is_alone else lasts_s)


def _go(size: int, network: str, process: str) -> bool:
    """Returns whether the matrix combines this network fault with this host fault."""
    network_fault, host_fault = NETWORKS[network], PROCESSES[process]
    if size not in network_fault.sizes or size not in host_fault.sizes:
        return False
    return (process == "none" or not network_fault.is_alone) and (network == "clean" or not host_fault.is_rolling)


def brief() -> Iterator[Cell]:
    """Returns a subset with short faults: every single-host fault, and most network faults that are
    combined with one.
    """
    for cell in whole():
        if cell.name in BRIEF:
            yield Cell(cell.size, cell.network, cell.process, BRIEF_SECONDS)
