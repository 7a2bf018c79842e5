"""The process, gossip sockets and discovery of a simulated node, on a network that knows machines by name."""

import contextlib
import functools
import gc
import random
import sys
import types
import warnings
from collections.abc import Iterator
from typing import Any, Final, NoReturn, Protocol

import gossip
from crdtmesh.testing.cluster import stdlib
from crdtmesh.testing.cluster.platform import GossipTransport
from crdtmesh.testing.cluster.process import BaseProcess
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.loop import _take_exceptions
from crdtmesh.testing.cluster.world.network import Network
from crdtmesh.testing.cluster.world.scheduler import Scheduler
from crdtmesh.testing.cluster.world.tcp import TcpFabric
from gossip.discovery.base import OnCandidate, Rounds
from simulations.world.machines import GOSSIP_PORT
from simulations.world.trace import Trace

DISCOVERY_S: Final = (5.0, 10.0)
# The kernel keeps about 200 kB for a socket that nobody reads; with its bookkeeping that is some 250 small datagrams.
UNREAD_DATAGRAMS_MAX: Final = 250


@contextlib.contextmanager
def simulated_stdlib() -> Iterator[stdlib.WallClock]:
    """Gives each node its machine's clocks and entropy through the standard library, during the block."""
    collects = gc.isenabled()
    with stdlib.replaced(lambda: _holders(len(sys.modules))) as wall:
        if collects:  # a long run would fill the memory otherwise
            gc.enable()
        yield wall


@functools.lru_cache(maxsize=1)
def _holders(_module_count: int) -> list[Any]:
    """Returns the modules, and our functions with defaults. Cached, because the search takes as long as a short run."""
    return [each for each in stdlib.all_objects() if type(each) is types.ModuleType or _has_defaults(each)]


def _has_defaults(each: object) -> bool:
    if type(each) is not types.FunctionType or not (each.__defaults__ or each.__kwdefaults__):
        return False
    return str(each.__module__).startswith(("crdtmesh", "gossip"))


class Neighbourhood(Protocol):
    """The network and the clock that the processes of all nodes share."""

    scheduler: Scheduler
    network: Network
    fabrics: dict[int, TcpFabric]
    wall: stdlib.WallClock
    trace: Trace

    def endpoint_of(self, name: str) -> gossip.Endpoint:
        """Returns a node's gossip endpoint."""

    def name_at(self, endpoint: gossip.Endpoint) -> str | None:
        """Returns the name of the node with this gossip endpoint, if any."""

    def candidates(self, name: str) -> list[str]:
        """Returns the names of the nodes that this node's discovery finds now."""

    def failed(self, what: str) -> None:
        """Fails the run because production code violated one of its own invariants."""


class NodeProcess(BaseProcess):
    """The process of one node."""

    def __init__(self, name: str, world: Neighbourhood, clock: MachineClock, rng: random.Random) -> None:
        super().__init__(
            name,
            wall=world.wall,
            entropy=random.Random(rng.getrandbits(64)),
            fabrics=world.fabrics,
            scheduler=world.scheduler,
            clock=clock,
            rng=rng,
            failed=world.failed,
        )
        self.world = world
        self.monotonic_ns = clock.monotonic_ns
        self.on_crash.append(lambda: world.network.attach(name, None))

    def route(self, host: str) -> str:
        """Returns the node that has an IP address now, or the address if no node has it."""
        return self.world.name_at(gossip.Endpoint(host, GOSSIP_PORT)) or host

    def refuse(self, what: str, _remedy: str) -> NoReturn:
        """Fails the run, because the node has used a real socket or a blocking wait."""
        raise AssertionError(f"{what} is not simulated")

    def unwind(self) -> None:
        """Reports the exceptions of forgotten tasks, but none that the kill itself causes."""
        for task in self._tasks:
            if not task.done():
                _take_exceptions(task)
        self._report_forgotten([task for task in self._tasks if task.done()])
        self._failed = lambda _: None
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "coroutine .* was never awaited")
            super().unwind()


class TracedGossip(GossipTransport):
    """Gossip sockets that record each datagram, and drop datagrams while the process does not read."""

    def __init__(self, process: NodeProcess, bind: gossip.Endpoint) -> None:
        super().__init__(process, process.world.network, bind)
        self._world = process.world
        self._unread = 0

    def send_datagram(self, destination: gossip.Endpoint, data: bytes) -> None:
        """Sends a datagram, if a machine has the address."""
        if self._world.name_at(destination):
            super().send_datagram(destination, data)

    def _arrive(self, data: bytes, source: str) -> None:
        if self._unread >= UNREAD_DATAGRAMS_MAX:
            self._network.counts["datagram_unread"] += 1
            return
        self._unread += 1
        super()._arrive(data, source)

    def _receive(self, data: bytes, source: str) -> None:
        self._unread -= 1
        self._world.trace.note("datagram", source, self._process.name, data)
        super()._receive(data, self._world.endpoint_of(source).host)


class LanDiscovery(Rounds):
    """Offers the reachable nodes periodically, as mDNS does."""

    def __init__(self, process: NodeProcess) -> None:
        super().__init__(process.entropy.uniform(*DISCOVERY_S))
        self._process = process

    async def _offer(self, on_candidate: OnCandidate) -> None:
        world = self._process.world
        for name in world.candidates(self._process.name):
            on_candidate(world.endpoint_of(name))
