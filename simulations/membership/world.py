"""Simulated cluster of membership machines: one virtual clock, one network, members that crash or stop for a while.

The machines are those of production, and every packet goes through the codec. Virtual sockets take the place of the
sockets that the agent's driver has. The mesh simulator's `Network` is not used: a thousand members need a path that
costs two microseconds.
"""

import time
from collections import deque
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS, Scheduler, SeedStreams
from gossip.config import LAN, SwimConfig
from gossip.identity import Endpoint
from gossip.kernel import TimerKey, TimerKind
from gossip.outputs import CloseStream, Event, OpenStream, Outgoing, SendDatagram, SendStream, StreamId
from gossip.swim import Swim
from gossip.transport.udp import DRAIN_MAX

DELAY_NS_MIN: Final = MILLISECOND_NS // 2
DELAY_NS_MAX: Final = 2 * MILLISECOND_NS
"""One way, uniform: machines of one site."""

STEP_NS: Final = 50_000
"""Duration of one catch-up step. Our agent reads, handles and answers a packet in about this time."""

EPHEMERAL_PORT: Final = 40_000

PROBING: Final = frozenset({TimerKind.PROBE, TimerKind.PROBE_TIMEOUT, TimerKind.PROBE_DEADLINE})
"""Timers of the probing activity, which blocks as a whole. Every other timer is its own activity."""

Observer = Callable[["Node", Event], None]


class Node:
    """A simulated member: its SWIM state machine and its process state.

    Attributes:
        name: the member's name.
        endpoint: the address that it listens on.
        swim: its SWIM state machine.
        is_up: false once it crashed.
        inbox: the inputs that are queued while it is stopped; None while it runs.
        blocked: its activities that are blocked on sending; None unless it was paused with `blocks_at_send`.
        due_ns: when its next timer is due; None if no timer is set.
        wakes: incremented at each pause and resume, which invalidates the pending steps of an earlier catch-up.
    """

    __slots__ = ("blocked", "due_ns", "endpoint", "inbox", "is_up", "name", "swim", "wakes")

    def __init__(self, swim: Swim) -> None:
        self.swim = swim
        self.name = swim.local.name
        self.endpoint = swim.local.endpoint
        self.is_up = True
        self.inbox: deque[Callable[[], None]] | None = None
        self.blocked: dict[Hashable, Blocked] | None = None
        self.due_ns: int | None = None
        self.wakes = 0


@dataclass(slots=True)
class Blocked:
    """An activity that is blocked on sending: its held packets, and its timers that became due since."""

    held: deque[Outgoing]
    due: deque[tuple[TimerKey, int]] = field(default_factory=deque)


class World:
    """A simulated cluster of SWIM members. Equal arguments give an equal run.

    Args:
        seed: the seed of all random choices.
        config: options of every member.
        loss: share of datagrams that never arrive.

    Attributes:
        nodes: all members by endpoint, including crashed members.
        datagrams: the number of datagrams that all members have sent.
        datagram_bytes: the total size of those datagrams.
        streams: the number of streams that all members have opened.
        core_ns: real time spent inside machines, codec included.
        observer: called with every event.
    """

    def __init__(self, seed: int, *, config: SwimConfig = LAN, loss: float = 0.0) -> None:
        self.config = config
        self.nodes: dict[Endpoint, Node] = {}
        self.datagrams = 0
        self.datagram_bytes = 0
        self.streams = 0
        self.core_ns = 0
        self.observer: Observer = lambda _node, _event: None
        self._loss = loss
        self._scheduler = Scheduler()
        self._seeds = SeedStreams(seed)
        self._rng = self._seeds.stream("network")
        self._wakes = self._seeds.stream("wakes")
        self._peers: dict[tuple[Endpoint, StreamId], tuple[Node, StreamId]] = {}

    @property
    def now_ns(self) -> int:
        """Virtual time."""
        return self._scheduler.now_ns

    def stream(self, *name: str | int) -> Random:
        """Returns a named random stream for the code that drives this world."""
        return self._seeds.stream(*name)

    # --- members

    def add(self, name: str, *, host: str | None = None, port: int = 7946) -> Node:
        """Starts a member that knows nobody yet."""
        number = len(self.nodes) + 1
        endpoint = Endpoint(host or f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}", port)
        rng = self._seeds.stream("member", number)
        swim = Swim(
            self.config, name=name, endpoint=endpoint, rng=rng, now_ns=self.now_ns, entropy=Random(number).randbytes
        )
        node = self.nodes[endpoint] = Node(swim)
        self._flush(node)
        return node

    def settle(self, members: int) -> list[Node]:
        """Starts members that all know each other, as in a cluster that has long converged.

        The entries are written directly into the tables, because joining a thousand members one by one would take
        longer than the measurement itself. Entries are immutable, so all tables share them.
        """
        nodes = [self.add(f"m{number}") for number in range(1, members + 1)]
        entries = [node.swim.local for node in nodes]
        for node in nodes:
            table = node.swim._members
            for entry in entries:
                if entry.name != node.name:
                    table.put(entry)
        return nodes

    def up(self) -> list[Node]:
        """Members that did not crash, in order of their start."""
        return [node for node in self.nodes.values() if node.is_up]

    def act(self, node: Node, command: Callable[[int], None]) -> None:
        """Gives a member a command at the present time."""
        self._call(node, partial(command, self.now_ns))

    def crash(self, node: Node) -> None:
        """Crashes a member."""
        node.is_up = False

    def pause(self, nodes: Iterable[Node], *, blocks_at_send: bool = False) -> None:
        """Pauses members. Their inputs are queued until they resume.

        Args:
            nodes: the members to pause.
            blocks_at_send: if true, each activity (probing, gossip, exchanges, each suspicion timer) runs until its
                next send, like a thread whose network is blocked. If false, all activities stop at once, as in a
                stopped process.
        """
        for node in nodes:
            if node.inbox is None:
                node.inbox = deque()
                node.blocked = {} if blocks_at_send else None
            node.wakes += 1

    def resume(self, nodes: Iterable[Node]) -> None:
        """Resumes paused members.

        A fully stopped member catches up at once, as our event loop does: packets first, and timers after every
        DRAIN_MAX packets. A member that blocked on sending catches up in steps of STEP_NS, each of which reads a
        packet, sends a held packet or fires an overdue timer. A random activity gets each step, as with threads. A
        member that is paused again meanwhile has not caught up.
        """
        for node in nodes:
            if node.blocked is None:
                inbox, node.inbox = node.inbox or deque(), None
                while inbox:
                    for _ in range(min(DRAIN_MAX, len(inbox))):
                        inbox.popleft()()
                    self._tick(node)
                self._tick(node)
            elif node.inbox is not None:
                node.wakes += 1
                self._catch_up(node, node.wakes)

    def _catch_up(self, node: Node, wake: int) -> None:
        inbox, blocked = node.inbox, node.blocked
        if node.wakes != wake or inbox is None or blocked is None:
            return
        choices: list[Hashable] = list(blocked)
        if inbox:
            choices.append(None)
        if not choices:
            node.inbox = node.blocked = None
            self._tick(node)
            return
        activity = self._wakes.choice(choices)
        if activity is None:
            inbox.popleft()()
        elif (waiting := blocked[activity]).held:
            self._carry(node, waiting.held.popleft())
        elif waiting.due:
            key, due_ns = waiting.due.popleft()
            if not node.swim._timers.is_armed(key):
                node.swim._timers.arm(key, due_ns)
            self._call(node, partial(node.swim.tick, now_ns=self.now_ns))
        if activity is not None and not waiting.held and not waiting.due:
            del blocked[activity]
        self._scheduler.after(STEP_NS, partial(self._catch_up, node, wake))

    # --- time

    def run(self, seconds: float) -> None:
        """Advances the clock by `seconds`, and runs all events that become due."""
        self._scheduler.run_until(self.now_ns + round(seconds * SECOND_NS))

    def at(self, seconds: float, action: Callable[[], None]) -> None:
        """Schedules an action `seconds` from now."""
        self._scheduler.after(round(seconds * SECOND_NS), action)

    # --- machines

    def _call(self, node: Node, step: Callable[[], object]) -> None:
        began_ns = time.perf_counter_ns()
        step()
        self.core_ns += time.perf_counter_ns() - began_ns
        self._flush(node)

    def _tick(self, node: Node) -> None:
        due_ns = node.swim.next_deadline_ns()
        if node.is_up and due_ns is not None and due_ns <= self.now_ns:
            self._call(node, partial(node.swim.tick, now_ns=self.now_ns))

    def _flush(self, node: Node) -> None:
        began_ns = time.perf_counter_ns()
        outgoing, events = node.swim.take_outgoing(), node.swim.take_events()
        due_ns = node.swim.next_deadline_ns()
        self.core_ns += time.perf_counter_ns() - began_ns
        for directive in outgoing:
            self._carry(node, directive)
        for event in events:
            self.observer(node, event)
        self._set_timer(node, due_ns)

    def _set_timer(self, node: Node, due_ns: int | None) -> None:
        if due_ns is not None and (node.due_ns is None or due_ns < node.due_ns):
            node.due_ns = due_ns
            self._scheduler.at(due_ns, partial(self._on_due, node, due_ns))

    def _on_due(self, node: Node, due_ns: int) -> None:
        if node.due_ns != due_ns:
            return  # an earlier timer has replaced this timer
        node.due_ns = None
        if not node.is_up:
            return
        if node.inbox is not None:
            if node.blocked is not None:
                self._tick_stopped(node, node.blocked)
        elif (next_ns := node.swim.next_deadline_ns()) is not None and next_ns <= self.now_ns:
            self._tick(node)
        else:
            self._flush(node)  # this timer was cancelled, so set the next timer

    def _tick_stopped(self, node: Node, blocked: dict[Hashable, Blocked]) -> None:
        """Fires the timers of a paused member whose activities block at their next send."""
        timers = node.swim._timers
        due = []
        while (entry := timers.pop_due(self.now_ns)) is not None:
            due.append(entry)
        for key, due_ns in due:
            activity: Hashable = PROBING if key[0] in PROBING else key
            if activity in blocked:
                blocked[activity].due.append((key, due_ns))
                continue
            timers.arm(key, due_ns)
            node.swim.tick(now_ns=self.now_ns)
            for event in node.swim.take_events():
                self.observer(node, event)
            if outgoing := node.swim.take_outgoing():
                blocked[activity] = Blocked(deque(outgoing))
        self._set_timer(node, timers.next_due_ns())

    def _input(self, node: Node, step: Callable[[], None]) -> None:
        """Delivers an input to a member, or queues it if the member is paused."""
        if not node.is_up:
            return
        if node.inbox is not None:
            node.inbox.append(step)
        else:
            step()

    # --- network

    def _delay_ns(self) -> int:
        return DELAY_NS_MIN + int(self._rng.random() * (DELAY_NS_MAX - DELAY_NS_MIN))

    def _carry(self, node: Node, directive: Outgoing) -> None:
        match directive:
            case SendDatagram(destination, data):
                self.datagrams += 1
                self.datagram_bytes += len(data)
                target = self.nodes.get(destination)
                if target is not None and not (self._loss and self._rng.random() < self._loss):
                    receive = partial(self._receive, target, data, node.endpoint)
                    self._scheduler.after(self._delay_ns(), partial(self._input, target, receive))
            case OpenStream(stream, destination, data):
                self.streams += 1
                self._open(node, stream, destination, data)
            case SendStream(stream, data):
                if (peer := self._peers.get((node.endpoint, stream))) is not None:
                    self._later(peer[0], partial(self._feed, *peer, data))
            case CloseStream(stream):
                if (peer := self._peers.pop((node.endpoint, stream), None)) is not None:
                    self._later(peer[0], partial(self._hang_up, *peer))

    def _receive(self, node: Node, data: bytes, source: Endpoint) -> None:
        self._call(node, partial(node.swim.receive, data, source, now_ns=self.now_ns))

    def _later(self, node: Node, step: Callable[[], None]) -> None:
        """Delivers stream data after a fixed delay, which preserves its order."""
        self._scheduler.after(DELAY_NS_MAX, partial(self._input, node, step))

    def _open(self, node: Node, stream: StreamId, destination: Endpoint, data: bytes) -> None:
        target = self.nodes.get(destination)
        if target is None or not target.is_up:
            # Nobody answers at a machine that is gone: the dialler's own timeout ends the stream.
            return
        self._later(target, partial(self._accept, target, node, stream, data))

    def _accept(self, target: Node, node: Node, stream: StreamId, data: bytes) -> None:
        accepted = target.swim.accept_stream(Endpoint(node.endpoint.host, EPHEMERAL_PORT), now_ns=self.now_ns)
        self._flush(target)
        if accepted is None:
            self._later(node, partial(self._hang_up, node, stream))
            return
        self._peers[node.endpoint, stream] = target, accepted
        self._peers[target.endpoint, accepted] = node, stream
        self._feed(target, accepted, data)

    def _feed(self, node: Node, stream: StreamId, data: bytes) -> None:
        self._call(node, partial(node.swim.receive_stream, stream, data, now_ns=self.now_ns))

    def _hang_up(self, node: Node, stream: StreamId) -> None:
        self._peers.pop((node.endpoint, stream), None)
        self._call(node, partial(node.swim.close_stream, stream, now_ns=self.now_ns))
