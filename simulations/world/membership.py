"""Drives a simulated node's membership core on the node's loop, in place of the gossip agent."""

import contextlib
import random
from collections.abc import Callable
from dataclasses import replace
from typing import Final, Protocol

from crdtmesh.node.mesh_tag import TAG, MeshTag, decode
from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from crdtmesh.testing.cluster.world.network import Network
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from gossip import GossipError
from gossip.config import SwimConfig
from gossip.identity import Endpoint
from gossip.messages import MemberState
from gossip.outputs import (
    CloseStream,
    MemberEvent,
    OpenStream,
    Outgoing,
    ProbeFinished,
    ProbeOutcome,
    SendDatagram,
    SendStream,
    StreamId,
)
from gossip.serf import encode_tags
from gossip.swim import Swim
from simulations.clients.history import Conclusion, History, ProbeAnswer
from simulations.world.streams import StreamFabric
from simulations.world.trace import Trace

DISCOVERY_NS: Final = 10 * SECOND_NS
# The kernel keeps about 200 kB for a socket that nobody reads; with its bookkeeping that is some 250 small datagrams.
UNREAD_DATAGRAMS_MAX: Final = 250


class Neighbourhood(Protocol):
    """The environment that the membership protocol of all nodes shares."""

    network: Network
    streams: StreamFabric
    trace: Trace
    swim_config: SwimConfig
    history: History
    scheduler: Scheduler

    def endpoint_of(self, name: str) -> Endpoint:
        """Returns a node's gossip endpoint."""
        ...

    def name_at(self, endpoint: Endpoint) -> str | None:
        """Returns the name of the node with this gossip endpoint, if any."""
        ...

    def candidates(self, name: str) -> list[str]:
        """Returns the names of the nodes that this node's discovery finds now."""
        ...

    def reported(self, name: str, kind: str, detail: str) -> None:
        """Called when a core reports something that an operator should see."""
        ...


class SimulatedGossip:
    """The membership of one node process.

    Args:
        name: the node's name.
        world: the environment that all nodes share.
        loop: the event loop of the node's process.
        clock: the machine's clocks.
        rng: the random stream of the node's process.
        tag: the tag that the node advertises.
        changed: called when the member table has changed.
    """

    def __init__(
        self,
        name: str,
        *,
        world: Neighbourhood,
        loop: VirtualLoop,
        clock: MachineClock,
        rng: random.Random,
        tag: MeshTag,
        changed: Callable[[], None],
    ) -> None:
        self.name = name
        self._world = world
        self._loop = loop
        self._clock = clock
        self._rng = rng
        self._changed = changed
        self._tag = tag
        self._ignores_outages = True
        self._unread = 0
        self._wake_ns: int | None = None
        self.swim = Swim(
            world.swim_config,
            name=name,
            endpoint=world.endpoint_of(name),
            meta=encode_tags({TAG: tag.encode()}),
            rng=random.Random(rng.getrandbits(64)),
            now_ns=clock.monotonic_ns(),
        )

    def start(self) -> None:
        """Opens the gossip port and starts discovery."""
        self._world.network.attach(self.name, self._datagram)
        self._world.streams.attach(self)
        self._discover()
        self._settle()

    def crash(self) -> None:
        """Closes the gossip port and its streams, because the process has ended."""
        self._world.network.attach(self.name, None)
        self._world.streams.detach(self)

    def leave(self) -> None:
        """Announces a graceful departure."""
        self.swim.leave(now_ns=self._clock.monotonic_ns())
        self._settle()

    def announce_anew(self) -> None:
        """Announces this node to all members again."""
        self.swim.announce_anew(now_ns=self._clock.monotonic_ns())
        self._settle()

    def present(self) -> dict[str, MeshTag]:
        """The members that are not known to be gone, and their tags, this node included."""
        found = {}
        for member in self.swim.members():
            tag = decode(member.tags.get(TAG, ""))
            if member.is_present and tag is not None:
                found[str(member.name)] = tag
        return found

    def peer_tags(self) -> dict[str, MeshTag]:
        """Returns `present` without this node."""
        return {name: tag for name, tag in self.present().items() if name != self.name}

    def set_store_outage(self, *, is_announced: bool, may_be_shared: bool) -> None:
        """See `Membership.set_store_outage`."""
        if may_be_shared != self._ignores_outages:
            self._ignores_outages = may_be_shared
            self._changed()
        if is_announced != self._tag.has_store_outage:
            self._tag = replace(self._tag, is_read_only=is_announced, has_store_outage=is_announced)
            with contextlib.suppress(GossipError):  # this node has left
                self.swim.set_meta(encode_tags({TAG: self._tag.encode()}), now_ns=self._clock.monotonic_ns())
                self.swim.announce_to_all(now_ns=self._clock.monotonic_ns())
            self._settle()

    def read_only(self) -> set[str]:
        """See `Membership.read_only`."""
        return set() if self._ignores_outages else {name for name, tag in self.present().items() if tag.is_read_only}

    def table(self) -> dict[str, MemberState]:
        """Returns the state of each member in this node's table."""
        return {str(member.name): member.state for member in self.swim.members()}

    # --- inputs

    def _datagram(self, data: bytes, source: str) -> None:
        if self._unread >= UNREAD_DATAGRAMS_MAX:
            self._world.network.counts["datagram_unread"] += 1
            return
        self._unread += 1
        self._loop.call_soon(self._receive, data, source)

    def _receive(self, data: bytes, source: str) -> None:
        self._unread -= 1
        self._world.trace.note("datagram", source, self.name, data)
        self.swim.receive(data, self._world.endpoint_of(source), now_ns=self._clock.monotonic_ns())
        self._settle()

    def stream_accept(self, source: str) -> StreamId | None:
        """Accepts a connection to the gossip port. Returns None to refuse it, if the process is paused."""
        if self._loop.is_stopped:
            return None
        stream = self.swim.accept_stream(self._world.endpoint_of(source), now_ns=self._clock.monotonic_ns())
        self._loop.call_soon(self._settle)
        return stream

    def stream_data(self, stream: StreamId, data: bytes) -> None:
        """Receives bytes of a gossip stream."""
        self._loop.call_soon(self._stream_data, stream, data)

    def _stream_data(self, stream: StreamId, data: bytes) -> None:
        self.swim.receive_stream(stream, data, now_ns=self._clock.monotonic_ns())
        self._settle()

    def stream_closed(self, stream: StreamId, error: str | None) -> None:
        """Called when a gossip stream has ended."""
        self._loop.call_soon(self._stream_closed, stream, error)

    def _stream_closed(self, stream: StreamId, error: str | None) -> None:
        self.swim.close_stream(stream, error=error, now_ns=self._clock.monotonic_ns())
        self._settle()

    def _discover(self) -> None:
        """Periodically joins the discovered nodes that are not members, as mDNS discovery does."""
        present = {member.name for member in self.swim.members() if member.is_present}
        absent = [name for name in self._world.candidates(self.name) if name not in present]
        endpoints = [self._world.endpoint_of(name) for name in absent]
        self.swim.join(endpoints, now_ns=self._clock.monotonic_ns())
        self._settle()
        self._loop.call_later(self._rng.randint(DISCOVERY_NS // 2, DISCOVERY_NS) / SECOND_NS, self._discover)

    # --- outputs

    def _settle(self) -> None:
        """Ticks the SWIM state machine, executes its outputs and sets the next timer."""
        swim = self.swim
        swim.tick(now_ns=self._clock.monotonic_ns())
        for output in swim.take_outgoing():
            self._carry_out(output)
        changes = [self._member_event(event) for event in swim.take_events()]
        if any(changes):
            self._changed()
        self._arm()

    def _carry_out(self, output: Outgoing) -> None:
        world = self._world
        if isinstance(output, SendDatagram):
            destination = world.name_at(output.destination)
            if destination is not None:
                world.network.send_datagram(self.name, destination, output.data)
        elif isinstance(output, OpenStream):
            destination = world.name_at(output.destination)
            if destination is not None:
                world.streams.open(self, output.stream, destination, output.data)
        elif isinstance(output, SendStream):
            world.streams.send(self, output.stream, output.data)
        else:
            assert isinstance(output, CloseStream)
            world.streams.close(self, output.stream)

    def _member_event(self, event: object) -> bool:
        """Records an event. Returns True if it is a member event."""
        history = self._world.history
        if isinstance(event, ProbeFinished) and event.outcome is ProbeOutcome.ACKED:
            now_ns = self._world.scheduler.now_ns
            took_ns = self._clock.with_suspend_ns(event.duration_ns)
            history.answers.append(ProbeAnswer(self.name, event.target, took_ns, now_ns))
        if isinstance(event, MemberEvent):
            before = None if event.previous is None else event.previous.incarnation
            conclusion = Conclusion(self.name, event.member.name, event.change, event.member.incarnation, before)
            history.conclusions.append(conclusion)
            self._world.trace.note(f"member.{event.change}", self.name, event.member.name, event.member.incarnation)
            self._world.reported(self.name, f"member.{event.change}", event.member.name)
            return True
        return False

    def _arm(self) -> None:
        deadline_ns = self.swim.next_deadline_ns()
        if deadline_ns is not None and (self._wake_ns is None or deadline_ns < self._wake_ns):
            self._wake_ns = deadline_ns
            self._loop.call_at(deadline_ns / SECOND_NS, self._woken, deadline_ns)

    def _woken(self, deadline_ns: int) -> None:
        if self._wake_ns == deadline_ns:  # otherwise an earlier timer replaced this one
            self._wake_ns = None
            self._settle()
