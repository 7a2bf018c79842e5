"""Simulated network: reachability and packet delays. It carries the membership datagrams.

A *path* is one direction between two nodes, so a partition can be one-way. `tcp` builds ordered streams on
the same paths. All randomness comes from one stream of the seed.
"""

import random
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler
from crdtmesh.testing.cluster.world.shapes import PathShape
from gossip.messages import MessageType

Path = tuple[str, str]
"""From a node to a node, by name."""

Receiver = Callable[[bytes, str], None]
"""Takes a datagram and the name of the node that it came from."""

REORDERING_FACTOR: Final = 10
# Share of corrupt datagrams that are delivered. UDP's checksum passes far fewer; these test the packet's own checksum.
CORRUPTION_PASSES: Final = 0.25
CHECKED: Final = bytes([MessageType.HAS_CRC])
"""The prefix of a packet that carries its own checksum. Corruption of other packets cannot be detected."""
# A packet that would be queued for longer is dropped, as a router would drop it.
QUEUE_NS_MAX: Final = SECOND_NS
# A round trip has at most four delays, two of TCP and two of messages. At this length they renew a lease in time.
TIMELY_NS_MAX: Final = 150 * MILLISECOND_NS


class Network:
    """All paths of one run.

    Args:
        remark: called with a kind and its details for each datagram that is sent, and each path that closes or opens.

    Attributes:
        shape: the current loss and delay of datagrams; replaced when the faults end.
        counts: faults that happened, by kind.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        rng: random.Random,
        *,
        counts: Counter[str],
        shape: PathShape,
        remark: Callable[..., None] = lambda *_: None,
    ) -> None:
        self.shape = shape
        self.counts = counts
        self._scheduler = scheduler
        self._rng = rng
        self._remark = remark
        self._receivers: dict[str, Receiver] = {}
        # Number of partitions that block each path. A path reopens when all of them have ended.
        self._cuts: Counter[Path] = Counter()
        self._rejecting: set[Path] = set()
        self._busy_until_ns: dict[Path, int] = {}
        self._late_until_ns: dict[Path, int] = {}
        self._watchers: list[Callable[[Path, bool], None]] = []

    def attach(self, node: str, receiver: Receiver | None) -> None:
        """Sets the receiver of a node's datagrams. With None, for a node that is down, they are lost."""
        if receiver is None:
            self._receivers.pop(node, None)
        else:
            self._receivers[node] = receiver

    def watch(self, watcher: Callable[[Path, bool], None]) -> None:
        """Registers `watcher(path, is_open)`, which is called whenever a path closes or opens."""
        self._watchers.append(watcher)

    def is_open(self, source: str, destination: str) -> bool:
        """Whether packets get through at all."""
        return (source, destination) not in self._cuts

    def record_delay(self, path: Path, delay_ns: int | None) -> None:
        """Records for the checkers how long a link's data takes on a path; None if it is lost."""
        if delay_ns is None or delay_ns > TIMELY_NS_MAX:
            until_ns = self._scheduler.now_ns + (delay_ns or 0)
            self._late_until_ns[path] = max(until_ns, self._late_until_ns.get(path, 0))

    def was_timely_since(self, path: Path, since_ns: int) -> bool:
        """Whether no link data has been lost or late on a path since then."""
        return path not in self._late_until_ns or self._late_until_ns[path] < since_ns

    def cut(self, paths: Iterable[Path]) -> None:
        """Closes paths."""
        for path in paths:
            self._cuts[path] += 1
            if self._cuts[path] == 1:
                self._notify(path, is_open=False)

    def reject(self, paths: Sequence[Path]) -> None:
        """Closes paths with a firewall that resets and refuses connections, until the paths are open again."""
        self._rejecting.update(paths)
        self.cut(paths)

    def rejects(self, source: str, destination: str) -> bool:
        """Whether a firewall has closed a path."""
        return (source, destination) in self._rejecting

    def heal(self, paths: Iterable[Path]) -> None:
        """Removes one block from each path."""
        for path in paths:
            self._cuts[path] -= 1
            if self._cuts[path] <= 0:
                del self._cuts[path]
                self._rejecting.discard(path)
                self._notify(path, is_open=True)

    def delay_ns(self, shape: PathShape) -> int:
        """Draws a packet's latency, without reordering."""
        rng = self._rng
        if rng.random() < shape.tail:
            self.counts["delay_tail"] += 1
            return rng.randint(shape.delay_ns_max, max(shape.delay_ns_max, shape.tail_ns_max))
        return rng.randint(shape.delay_ns_min, shape.delay_ns_max)

    def queued_ns(self, source: str, destination: str, size: int, shape: PathShape) -> int:
        """Queues a packet on a path with limited bandwidth. Returns the time at which it has been sent."""
        now_ns = self._scheduler.now_ns
        if not shape.bytes_per_s:
            return now_ns
        path = ("" if shape.is_shared else source, destination)
        start_ns = max(now_ns, self._busy_until_ns.get(path, 0))
        if start_ns > now_ns:
            self.counts["capacity_queued"] += 1
        self._busy_until_ns[path] = done_ns = start_ns + size * SECOND_NS // shape.bytes_per_s
        return done_ns

    def fates_ns(self, shape: PathShape) -> list[int]:
        """Returns the delay of each copy of a packet that arrives. The list is empty if the packet is lost."""
        rng = self._rng
        counts = self.counts
        if rng.random() < shape.loss:
            counts["loss"] += 1
            return []
        if rng.random() < shape.corruption:
            # A flipped bit seldom passes UDP's checksum; `send_datagram` simulates those cases. Streams and link
            # messages have stronger checksums, so a corrupt packet is dropped.
            counts["corruption"] += 1
            return []
        copies = 1
        if rng.random() < shape.duplication:
            counts["duplication"] += 1
            copies = 2
        delays_ns = []
        for _ in range(copies):
            delay_ns = self.delay_ns(shape)
            if rng.random() < shape.reordering:
                counts["reordering"] += 1
                delay_ns += rng.randint(0, REORDERING_FACTOR * shape.delay_ns_max)
            delays_ns.append(delay_ns)
        return delays_ns

    def send_datagram(self, source: str, destination: str, data: bytes) -> None:
        """Sends a datagram. It is lost if the path is blocked now; a later partition does not affect it."""
        self._remark("datagram_sent", source, destination, data)
        if not self.is_open(source, destination):
            self.counts["cut_datagrams"] += 1
            return
        shape = self.shape
        queued_ns = 0
        if shape.bytes_per_s:
            queued_ns = self.queued_ns(source, destination, len(data), shape) - self._scheduler.now_ns
            if queued_ns > QUEUE_NS_MAX:
                self.counts["capacity_dropped"] += 1
                return
        if shape.corruption and data[:1] == CHECKED and self._rng.random() < shape.corruption * CORRUPTION_PASSES:
            self.counts["corruption_delivered"] += 1
            self._scheduler.after(self.delay_ns(shape), partial(self._deliver, source, destination, self._flip(data)))
            return
        for delay_ns in self.fates_ns(shape):
            self._scheduler.after(queued_ns + delay_ns, partial(self._deliver, source, destination, data))

    def _flip(self, data: bytes) -> bytes:
        changed = bytearray(data)
        changed[self._rng.randrange(1, len(changed))] ^= 1 << self._rng.randrange(8)
        return bytes(changed)

    def _deliver(self, source: str, destination: str, data: bytes) -> None:
        receiver = self._receivers.get(destination)
        if receiver is not None:
            receiver(data, source)

    def _notify(self, path: Path, *, is_open: bool) -> None:
        self._remark("open" if is_open else "cut", *path)
        for watcher in self._watchers:
            watcher(path, is_open)
