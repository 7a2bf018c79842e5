"""TCP between simulated processes: reliable, ordered connections with back-pressure over the paths of `network`.

- A partition only delays bytes until it heals. Code that must notice it earlier needs its own timeout.
- When a process dies, its kernel resets the connections whose peers are reachable. The other connections are reset when
  their next bytes arrive.
- A firewall resets connections and refuses new ones, so that a live process looks like a dead one.
- A lost or corrupt packet delays the following bytes by a retransmission.
- A stalled reader fills the buffers of both sides, and then the writer is paused.
"""

import asyncio
import random
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.network import Network, Path
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler
from crdtmesh.testing.cluster.world.shapes import PathShape

# The send and receive buffers of both kernels together, at Linux's initial sizes.
KERNEL_BYTES: Final = 256 << 10
# TCP retransmits a SYN after one second, and data on an established connection after about 200 ms.
SYN_RETRY_NS: Final = SECOND_NS
RETRANSMISSION_NS: Final = 200 * MILLISECOND_NS
# TCP retransmits with exponential backoff, so queued bytes arrive some time after a partition heals.
RETRANSMISSION_NS_MAX: Final = 2 * SECOND_NS

Factory = Callable[[], asyncio.Protocol]


class Server:
    """A listening port, with the parts of `asyncio.Server` that production uses."""

    def __init__(self, fabric: TcpFabric, host: str, port: int) -> None:
        self._fabric = fabric
        self._host = host
        self._address = (host, port)
        self.sockets = (self,)

    def getsockname(self) -> tuple[str, int]:
        """The bound address."""
        return self._address

    def close(self) -> None:
        """Stops listening."""
        self._fabric.deafen(self._host)

    async def wait_closed(self) -> None:
        """Nothing to wait for."""


class SimulatedTransport(asyncio.Transport):
    """One side of a connection."""

    def __init__(self, fabric: TcpFabric, loop: VirtualLoop, own: str, peer: str) -> None:
        super().__init__({"peername": (peer, 0)})
        self.loop = loop
        self.own = own
        self.peer = peer
        self.other: SimulatedTransport | None = None
        self.protocol: asyncio.Protocol | None = None
        self.arrival_ns = 0
        self.waiting: deque[tuple[Callable[[], None], int]] = deque()
        self._fabric = fabric
        self._unread_bytes = 0
        self._high_bytes = 64 << 10
        self._is_paused = False
        self._is_closing = False
        self._is_lost = False
        self._error: Exception | None = None
        self._early: list[Callable[[], None]] = []

    def attach(self, protocol: asyncio.Protocol) -> None:
        """Attaches the protocol and delivers what has already arrived."""
        self.protocol = protocol
        protocol.connection_made(self)
        if self._is_lost:
            self.loop.call_soon(protocol.connection_lost, self._error)
            return
        for action in self._early:
            self.loop.call_soon(action)
        self._early.clear()

    # --- asyncio's interface

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Sends bytes in order."""
        if self._is_closing or self.other is None:
            return
        size = len(data)
        self._unread_bytes += size
        self._fabric.transmit(self, partial(self.other._arrived, bytes(data)), size)
        if not self._is_paused and self._unread_bytes > KERNEL_BYTES + self._high_bytes:
            self._is_paused = True
            self._fabric.network.counts["link_full"] += 1
            assert self.protocol is not None
            self.protocol.pause_writing()

    def close(self) -> None:
        """Closes the connection after the data already written."""
        if self._is_closing:
            return
        self._is_closing = True
        if self.other is not None:
            self._fabric.transmit(self, self.other._ended, 0)
        if not self.waiting:
            self.loop.call_soon(self._lose, None)

    def abort(self) -> None:
        """Resets the connection."""
        self._is_closing = True
        if not self._is_lost:
            self._fabric.reset(self)
            self.loop.call_soon(self._lose, None)

    def is_closing(self) -> bool:
        """Whether nothing more can be written."""
        return self._is_closing

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Sets how many bytes may be queued beyond the kernel buffers before the writer is paused."""
        del low
        if high is not None:
            self._high_bytes = high

    # --- network events

    @property
    def is_lost(self) -> bool:
        """Whether the protocol was notified of the connection's loss, or the process is dead."""
        return self._is_lost or self.loop.is_gone

    def lose(self, error: Exception | None) -> None:
        """Marks the connection as lost and notifies the process."""
        self._is_closing = True
        self.loop.call_soon(self._lose, error)

    def _arrived(self, data: bytes) -> None:
        if self.loop.is_gone or self._is_lost:
            if self.other is not None:
                self._fabric.refuse(self, self.other)
            return
        self.loop.call_soon(self._read, data)

    def _read(self, data: bytes) -> None:
        if self.protocol is None:
            self._early.append(partial(self._read, data))
            return
        if self.other is not None:
            self.other._acknowledged(len(data))
        if not self._is_closing:
            self.protocol.data_received(data)

    def _acknowledged(self, size: int) -> None:
        self._unread_bytes -= size
        if self._is_paused and self._unread_bytes <= KERNEL_BYTES + self._high_bytes // 4:
            self._is_paused = False
            self.loop.call_soon(self._resume)

    def _resume(self) -> None:
        if not self._is_lost and self.protocol is not None:
            self.protocol.resume_writing()

    def _ended(self) -> None:
        # Queued after the bytes that are waiting to be read.
        self.loop.call_soon(self._close_with_peer)

    def _close_with_peer(self) -> None:
        if self.protocol is None:
            self._early.append(self._close_with_peer)
        elif not self._is_closing:
            self._is_closing = True
            self._lose(None)

    def _lose(self, error: Exception | None) -> None:
        if self._is_lost:
            return
        self._is_lost = True
        self._error = error
        self.waiting.clear()
        self._fabric.forget(self)
        if self.protocol is not None:
            self.protocol.connection_lost(error)


class TcpFabric:
    """All connections of one run.

    Attributes:
        network: the paths.
        shape: the current loss and delay of segments; replaced when the faults end.
    """

    def __init__(self, scheduler: Scheduler, network: Network, rng: random.Random, *, shape: PathShape) -> None:
        self.network = network
        self.shape = shape
        self._scheduler = scheduler
        self._rng = rng
        self._listeners: dict[str, tuple[VirtualLoop, Factory]] = {}
        self._sides: dict[SimulatedTransport, None] = {}
        network.watch(self._path_changed)

    # --- for loops

    def listen(self, loop: VirtualLoop, factory: Factory, host: str, port: int) -> Server:
        """Starts accepting connections at a host."""
        self._listeners[host] = (loop, factory)
        return Server(self, host, port)

    def deafen(self, host: str) -> None:
        """Stops accepting connections at a host."""
        self._listeners.pop(host, None)

    async def connect(self, loop: VirtualLoop, host: str) -> SimulatedTransport:
        """Connects to a machine. Raises `ConnectionRefusedError` if nothing listens, and waits if partitioned."""
        answered: asyncio.Future[SimulatedTransport] = loop.create_future()
        self._dial(loop, host, answered)
        return await answered

    # --- for machines

    def killed(self, loop: VirtualLoop) -> None:
        """Resets the connections of a dead process, as its kernel would."""
        self._listeners = {host: entry for host, entry in self._listeners.items() if entry[0] is not loop}
        for side in list(self._sides):
            if side.loop is loop:
                del self._sides[side]
                side.waiting.clear()
                self.reset(side)

    def sides_of(self, loop: VirtualLoop) -> list[SimulatedTransport]:
        """Returns a process's ends of its connections."""
        return [side for side in self._sides if side.loop is loop]

    def reset_between(self, first: str, second: str) -> bool:
        """Resets the connections between two machines. Returns True if there were any."""
        found = [side for side in self._sides if {side.own, side.peer} == {first, second}]
        for side in found:
            side.lose(ConnectionResetError("connection reset"))
        return bool(found)

    def pairs(self) -> list[tuple[str, str]]:
        """The machines that have a connection, each pair once."""
        return sorted({(min(side.own, side.peer), max(side.own, side.peer)) for side in self._sides})

    # --- for transports

    def transmit(self, side: SimulatedTransport, action: Callable[[], None], size: int) -> None:
        """Runs `action` at the other side, in order. During a partition it is queued."""
        if side.waiting or not self.network.is_open(side.own, side.peer):
            self.network.counts["cut_segments"] += 1
            side.waiting.append((action, size))
            return
        self._send(side, action, size, 0)

    def reset(self, side: SimulatedTransport) -> None:
        """Resets the other side of a connection, if the path to it is open."""
        if side.other is not None and self.network.is_open(side.own, side.peer):
            self.refuse(side, side.other)

    def refuse(self, side: SimulatedTransport, other: SimulatedTransport) -> None:
        """Resets the other side, because bytes arrived for a connection that this side no longer has."""
        if self.network.is_open(side.own, side.peer) and not other.is_lost:
            delay_ns = self.network.delay_ns(self.shape)
            self._scheduler.after(delay_ns, partial(other.lose, ConnectionResetError("reset by the peer")))

    def forget(self, side: SimulatedTransport) -> None:
        """Drops the record of a connection's side that has ended."""
        self._sides.pop(side, None)

    # --- inside

    def _send(self, side: SimulatedTransport, action: Callable[[], None], size: int, extra_ns: int) -> None:
        delay_ns = extra_ns + self.network.delay_ns(self.shape)
        lost = self.shape.loss + self.shape.corruption
        interval_ns = RETRANSMISSION_NS
        while lost and self._rng.random() < lost:
            self.network.counts["retransmission"] += 1
            delay_ns += interval_ns
            interval_ns *= 2
        arrival_ns = self.network.queued_ns(side.own, side.peer, size, self.shape) + delay_ns
        side.arrival_ns = max(arrival_ns, side.arrival_ns)
        self.network.record_delay((side.own, side.peer), side.arrival_ns - self._scheduler.now_ns)
        self._scheduler.at(side.arrival_ns, action)

    def _dial(self, loop: VirtualLoop, host: str, answered: asyncio.Future[Any]) -> None:
        if answered.done() or loop.is_gone:
            return
        if self.network.rejects(loop.name, host):
            self._scheduler.after(self.network.delay_ns(self.shape), partial(loop.call_soon, _refuse, answered))
            return
        if not self._both_ways(loop.name, host):
            self._scheduler.after(SYN_RETRY_NS, partial(self._dial, loop, host, answered))
            return
        delay_ns = self.network.delay_ns(self.shape)
        self._scheduler.after(delay_ns, partial(self._arrive, loop, host, answered))

    def _arrive(self, loop: VirtualLoop, host: str, answered: asyncio.Future[Any]) -> None:
        listener = self._listeners.get(host)
        delay_ns = self.network.delay_ns(self.shape)
        if not self._both_ways(loop.name, host):
            self._scheduler.after(SYN_RETRY_NS, partial(self._dial, loop, host, answered))
        elif listener is None:
            self._scheduler.after(delay_ns, partial(loop.call_soon, _refuse, answered))
        else:
            near = SimulatedTransport(self, loop, loop.name, host)
            far = SimulatedTransport(self, listener[0], host, loop.name)
            near.other, far.other = far, near
            self._sides[near] = self._sides[far] = None
            far.loop.call_soon(_accept, far, listener[1])
            self._scheduler.after(delay_ns, partial(loop.call_soon, self._connected, near, answered))

    def _connected(self, side: SimulatedTransport, answered: asyncio.Future[Any]) -> None:
        if answered.done():  # cancelled meanwhile
            side.abort()
            return
        if side.is_lost or side.is_closing():
            answered.set_exception(ConnectionResetError("reset by the peer"))
            return
        answered.set_result(side)

    def _both_ways(self, first: str, second: str) -> bool:
        return self.network.is_open(first, second) and self.network.is_open(second, first)

    def _path_changed(self, path: Path, is_open: bool) -> None:
        if not is_open:
            if self.network.rejects(*path):
                self.reset_between(*path)
            return
        for side in list(self._sides):
            if (side.own, side.peer) == path and side.waiting:
                extra_ns = self._rng.randint(0, RETRANSMISSION_NS_MAX)
                waiting, side.waiting = side.waiting, deque()
                for action, size in waiting:
                    self._send(side, action, size, extra_ns)
                if side.is_closing():
                    side.loop.call_soon(side._lose, None)


def _accept(side: SimulatedTransport, factory: Factory) -> None:
    if side.is_lost or side.is_closing():
        return
    side.attach(factory())


def _refuse(answered: asyncio.Future[Any]) -> None:
    if not answered.done():
        answered.set_exception(ConnectionRefusedError("connection refused"))
