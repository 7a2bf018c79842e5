"""An agent: one node of the cluster in the current event loop.

This module is only glue. The rules are in `swim`, packets and streams in `transport`, candidates in `discovery`, and
periodic joins in `seeker`. The agent passes values between them, resolves names, and records metrics and logs.
"""

import asyncio
import contextlib
import logging
import random
import secrets
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Self

from gossip.agent_config import AgentConfig
from gossip.config import to_ns
from gossip.discovery.base import Announcement
from gossip.discovery.static import Seeds, resolve
from gossip.driver import CoreDriver
from gossip.errors import GossipError, JoinError
from gossip.event_stream import EventStream
from gossip.identity import Endpoint
from gossip.members import Member
from gossip.outputs import (
    CloseStream,
    Event,
    JoinFinished,
    LeaveFinished,
    OpenStream,
    Outgoing,
    Query,
    QueryFinished,
    QueryId,
    QueryResponse,
    SendDatagram,
    SendStream,
    StreamId,
)
from gossip.recorder import Recorder
from gossip.seeker import Seeker
from gossip.serf import encode_tags
from gossip.serf.filters import by_node
from gossip.serf.intents import Status
from gossip.serf.layer import Serf
from gossip.swim import Swim
from gossip.transport.base import Transport
from gossip.transport.sockets import SocketTransport

_LOG = logging.getLogger("gossip.agent")


class _Responses:
    """Collects the responses to one query."""

    def __init__(self, asked: set[str]) -> None:
        self.missing = asked
        self.by_node: dict[str, bytes] = {}
        self.is_over = asyncio.Event()

    def add(self, node: str, payload: bytes) -> None:
        self.by_node[node] = payload
        self.missing.discard(node)
        if not self.missing:
            self.is_over.set()


class Agent:
    """A member of the cluster while its `async with` block runs.

    A normal exit from the block leaves the cluster gracefully. An exception or cancellation closes the sockets
    immediately, and the other members later declare this node dead.

    Args:
        config: the options.
        transport: carries packets and streams; sockets by default.
        clock: returns monotonic nanoseconds.
    """

    def __init__(
        self, config: AgentConfig, *, transport: Transport | None = None, clock: Callable[[], int] = time.monotonic_ns
    ) -> None:
        self._clock = clock
        self._config = config
        self._transport: Transport = SocketTransport(config.bind) if transport is None else transport
        self._swim: Swim | Serf | None = None
        self._driver: CoreDriver[Outgoing, Event] | None = None
        self._seeker: Seeker | None = None
        self._seeking: asyncio.Task[None] | None = None
        self._seeds = Seeds(config.join, on_unresolved=lambda *failed: self._on_event(JoinFinished(*failed)))
        self._streams: dict[EventStream, None] = {}  # ordered, so that a simulation repeats
        self._queries: dict[QueryId, _Responses] = {}
        self._joins: dict[Endpoint, list[asyncio.Future[str | None]]] = {}
        self._left: asyncio.Future[bool] | None = None
        self._is_closed = False
        self._recorder = Recorder(config.metrics)
        self.counters = self._recorder.counters

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, exc_type: object, exc: object, traceback: object) -> None:
        try:
            if exc is None and not self._is_closed:
                await self.leave()
        finally:
            await self.close()

    # --- lifecycle

    async def start(self) -> None:
        """Binds the sockets, announces this node and starts discovery. Returns without waiting for other nodes.

        Raises:
            PortTaken: another process has the port; nothing is left open.
            GossipError: the agent was already started, the address can't be bound, or discovery can't start. Nothing is
                left open.
        """
        if self._swim is not None:
            raise GossipError("the agent was started already; make a new one for another run")
        try:
            await self._transport.start(self)
            bound = self._transport.endpoint
            advertise = self._config.advertise or bound
            self._swim = self._make_core(Endpoint(advertise.host, advertise.port or bound.port))
            self._driver = CoreDriver(self._swim, carry_out=self._carry_out, on_event=self._on_event, clock=self._clock)
            self._seeker = Seeker(self._swim, self._driver, self._seeds, is_leaving=lambda: self._left is not None)
            self._driver.flush()
            await self._start_discoveries()
            self._seeking = asyncio.get_running_loop().create_task(self._seeker.run(self._config.join_interval_s))
        except BaseException:
            await self.close()
            raise
        _LOG.info("agent.started name=%.64r endpoint=%s", self.local.name, self.local.endpoint)

    async def _start_discoveries(self) -> None:
        assert self._seeker is not None
        announcement = Announcement(cluster=self._config.cluster, node=self._config.name, endpoint=self.local.endpoint)
        for discovery in self._config.discoveries:
            await discovery.start(announcement, self._seeker.on_candidate)

    def _make_core(self, endpoint: Endpoint) -> Swim | Serf:
        config = self._config
        rng = random.Random(secrets.randbits(128))  # noqa: S311 - only chooses probe targets
        swim = Swim(
            config.swim,
            name=config.name,
            endpoint=endpoint,
            rng=rng,
            now_ns=self._clock(),
            # Serf agents show metadata in any other format as a `role` tag, so encode the tags even if there are none.
            meta=encode_tags(config.tags) if config.tags or config.serf is not None else b"",
            entropy=secrets.token_bytes,
        )
        return swim if config.serf is None else Serf(swim, config.serf, swim_config=config.swim, rng=rng)

    async def leave(self) -> bool:
        """Leaves gracefully. The agent keeps responding until it is closed.

        Returns:
            True if enough others were notified; False if `leave_timeout_s` passed or the agent was closed first.
        """
        swim, driver = self._active()
        if self._left is None:
            self._left = asyncio.get_running_loop().create_future()
            swim.leave(now_ns=driver.now_ns())
            driver.flush()
        return await asyncio.shield(self._left)

    async def close(self) -> None:
        """Closes the sockets, discovery and event streams immediately. Idempotent."""
        self._is_closed = True
        if self._seeking is not None:
            self._seeking.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._seeking
            self._seeking = None
        if self._driver is not None:
            self._driver.close()
        try:
            for discovery in self._config.discoveries:
                await discovery.close()
        finally:
            await self._transport.close()
        for stream in list(self._streams):
            stream.close()
        for future in [f for waiting in self._joins.values() for f in waiting]:
            if not future.done():
                future.set_result("the agent was closed")
        for answers in self._queries.values():
            answers.is_over.set()
        if self._left is not None and not self._left.done():
            self._left.set_result(False)

    # --- membership queries

    @property
    def local(self) -> Member:
        """This node's own entry."""
        return self._running()[0].local

    @property
    def local_health(self) -> int:
        """Lifeguard's local health score. 0 is healthy, and each point extends a probe round by one interval."""
        return self._running()[0].local_health

    def members(self) -> list[Member]:
        """Returns all known members, including this node and members that recently died or left.

        With the Serf layer, departed members stay listed for a day by default.
        """
        return self._running()[0].members()

    def member(self, name: str) -> Member | None:
        """The member of that name."""
        return self._running()[0].member(name)

    def contacts(self) -> dict[str, set[Endpoint]]:
        """Returns the endpoints of each other member by name: the announced one, and those that discovery has found.

        An endpoint that has accepted a join, and belongs to no known member, is listed under its own `HOST:PORT`.
        """
        return {} if self._seeker is None else self._seeker.contacts()

    def events(self) -> EventStream:
        """Returns a single-reader stream of all later events. It ends when the agent is closed."""
        stream = EventStream(self._streams)
        self._streams[stream] = None
        return stream

    # --- commands

    async def join(self, endpoints: Sequence[Endpoint]) -> int:
        """Joins the cluster through the given nodes, and returns once their member tables are merged.

        Args:
            endpoints: the nodes' addresses. Hosts may be DNS names.

        Returns:
            The number of addresses that responded.

        Raises:
            JoinError: no node responded.
        """
        swim, driver = self._active()
        addresses = [address for endpoint in endpoints for address in await resolve(endpoint)]
        answers = [self._expect_join(address) for address in addresses]
        swim.join(addresses, now_ns=driver.now_ns())
        driver.flush()
        errors = await asyncio.gather(*answers)
        joined = sum(error is None for error in errors)
        if not joined:
            reasons = "; ".join(f"{address}: {error}" for address, error in zip(addresses, errors, strict=True))
            raise JoinError(f"none of {len(endpoints)} endpoints answered ({reasons[:512] or 'no address found'})")
        return joined

    async def move(self, host: str) -> None:
        """Announces a new IP address for this node.

        The other members treat this like a restart at the new address: they see the node leave or die, and join again.

        Raises:
            ConfigError: `host` is not an IP address. Nothing was changed.
            GossipError: discovery could not be restarted. The new address is still announced.
        """
        swim, driver = self._active()
        swim.move(Endpoint(host, swim.local.endpoint.port), now_ns=driver.now_ns())
        driver.flush()
        for discovery in self._config.discoveries:
            await discovery.close()
        await self._start_discoveries()

    def retry_joins(self) -> None:
        """Ends the backoff of all discovered addresses. Use it when the cause of failed joins has been fixed."""
        if self._seeker is not None:
            self._seeker.reset_backoff()

    def set_tags(self, tags: Mapping[str, str]) -> None:
        """Replaces this node's tags and announces them.

        Raises:
            ConfigError: they need more than 512 bytes; nothing was changed.
        """
        swim, driver = self._active()
        swim.set_meta(encode_tags(tags), now_ns=driver.now_ns())
        driver.flush()

    def announce_anew(self) -> None:
        """Announces this node again. Use it if a member still has this node's entry from before a restart."""
        swim, driver = self._active()
        swim.announce_anew(now_ns=driver.now_ns())
        driver.flush()

    def announce_to_all(self) -> None:
        """Sends this node's tags to each running member directly, because gossip can miss one until a push/pull."""
        swim, driver = self._active()
        swim.announce_to_all(now_ns=driver.now_ns())
        driver.flush()

    def broadcast(self, payload: bytes, *, key: str | None = None) -> None:
        """Broadcasts a message, best effort. Each member that receives it emits a `UserMessage` event.

        A message with a `key` replaces a queued message with the same key.

        Raises:
            BroadcastTooLarge: the message does not fit in a packet. Nothing was queued.
            GossipError: the Serf layer is on, and the message is empty or starts with a byte below 0x80.
        """
        swim, driver = self._active()
        swim.broadcast(payload, key=key, now_ns=driver.now_ns())
        driver.flush()

    def set_state(self, state: Callable[[], bytes]) -> None:
        """Sets the application state that is sent with each push/pull. Peers receive it as a `UserState` event.

        Args:
            state: returns the bytes to send. It is called for each exchange, so it must be fast.
        """
        swim, _ = self._active()
        swim.set_state(state)

    # --- commands of the Serf layer

    def status(self, name: str) -> Status | None:
        """Returns a member's status as Serf's own tools show it, or None if the member is unknown.

        Raises:
            GossipError: the Serf layer is off.
        """
        return self._serf()[0].status(name)

    def rtt_s(self, name: str) -> float | None:
        """Returns the estimated round-trip time to a member in seconds, or None until its coordinate is known.

        Raises:
            GossipError: the Serf layer is off.
        """
        return self._serf()[0].rtt_s(name)

    def remove(self, name: str) -> None:
        """Removes a failed or departed member from all nodes. A member that is still alive refutes this and stays.

        Raises:
            GossipError: the Serf layer is off.
        """
        serf, driver = self._serf()
        serf.remove(name, now_ns=driver.now_ns())
        driver.flush()

    def user_event(self, name: str, payload: bytes = b"", *, can_coalesce: bool = True) -> None:
        """Broadcasts an event. Each member, including this node, receives it once as a `UserEvent`.

        Args:
            name: the event's name.
            payload: the event's content.
            can_coalesce: whether a receiver may skip this event in favour of a newer one with the same name.

        Raises:
            BroadcastTooLarge: name and payload exceed the size limit. Nothing was sent.
            GossipError: the Serf layer is off.
        """
        serf, driver = self._serf()
        serf.user_event(name, payload, can_coalesce=can_coalesce, now_ns=driver.now_ns())
        driver.flush()

    async def query(
        self, name: str, payload: bytes = b"", *, nodes: Sequence[str] = (), timeout_s: float | None = None
    ) -> dict[str, bytes]:
        """Sends a query to the other members. Each addressed member receives a `Query` event and may respond.

        Args:
            name: the query's name. Names that begin with `_serf_` are reserved for the Serf layer.
            payload: the query's content.
            nodes: the members that should respond, or empty for all.
            timeout_s: how long to wait. The default is a few seconds and grows with the cluster. The call returns
                earlier once all addressed members have responded.

        Returns:
            The responses by member name.

        Raises:
            BroadcastTooLarge: the query exceeds the size limit. Nothing was sent.
            GossipError: the Serf layer is off, or too many queries are in flight.
        """
        serf, driver = self._serf()
        items = (by_node(*nodes),) if nodes else ()
        timeout_ns = None if timeout_s is None else to_ns(timeout_s)
        query = serf.query(name, payload, filters=items, timeout_ns=timeout_ns, now_ns=driver.now_ns())
        present = {m.name for m in serf.members() if m.is_present and m.name != serf.local.name}
        answers = self._queries[query] = _Responses(set(nodes) or set(present))
        if not answers.missing:
            answers.is_over.set()
        driver.flush()
        try:
            await answers.is_over.wait()
        finally:
            del self._queries[query]
            serf.finish_query(query)
        return answers.by_node

    def _respond(self, query: Query, payload: bytes) -> None:
        serf, driver = self._serf()
        serf.respond(query, payload, now_ns=driver.now_ns())
        driver.flush()

    def _serf(self) -> tuple[Serf, CoreDriver[Outgoing, Event]]:
        core, driver = self._active()
        if not isinstance(core, Serf):
            raise GossipError("the Serf layer is off; set serf=SerfConfig() in the options of the agent")
        return core, driver

    # --- from the transport

    def on_datagram(self, data: bytes, source: Endpoint) -> None:
        """Called by the transport for each received packet."""
        swim, driver = self._running()
        self.counters.packets_received += 1
        self.counters.bytes_received += len(data)
        swim.receive(data, source, now_ns=driver.now_ns())

    def on_batch_end(self) -> None:
        """Called by the transport after a batch of packets. Sends the responses."""
        self._running()[1].flush()

    def on_stream(self, source: Endpoint) -> StreamId | None:
        """Called by the transport for an inbound connection. Returns its stream id, or None to reject it."""
        swim, driver = self._running()
        stream = swim.accept_stream(source, now_ns=driver.now_ns())
        driver.wake()
        return stream

    def on_stream_data(self, stream: StreamId, data: bytes) -> None:
        """Called by the transport for each chunk received on a stream."""
        swim, driver = self._running()
        swim.receive_stream(stream, data, now_ns=driver.now_ns())
        driver.flush()

    def on_stream_end(self, stream: StreamId, error: str | None) -> None:
        """Called by the transport when a stream ends or fails."""
        swim, driver = self._running()
        swim.close_stream(stream, error=error, now_ns=driver.now_ns())
        driver.flush()

    # --- from the state machine

    def _carry_out(self, directive: Outgoing) -> None:
        match directive:
            case SendDatagram(destination, data):
                self.counters.packets_sent += 1
                self.counters.bytes_sent += len(data)
                self._transport.send_datagram(destination, data)
            case OpenStream(stream, destination, data):
                self._transport.open_stream(stream, destination, data)
            case SendStream(stream, data):
                self._transport.send_stream(stream, data)
            case CloseStream(stream):
                self._transport.close_stream(stream)

    def _on_event(self, event: Event) -> None:
        self._recorder.record(event, local_health=self.local_health)
        match event:
            case JoinFinished(endpoint, error):
                if error is None and self._seeker is not None:
                    self._seeker.on_joined(endpoint)
                for future in self._joins.pop(endpoint, []):
                    if not future.done():
                        future.set_result(error)
            case LeaveFinished(is_complete):
                if self._left is not None and not self._left.done():
                    self._left.set_result(is_complete)
            case QueryResponse(query, node, payload, False) if query in self._queries:
                self._queries[query].add(node, payload)
            case QueryFinished(query) if query in self._queries:
                self._queries[query].is_over.set()
            case Query():
                event = replace(event, responder=self._respond)
            case _:
                pass
        for stream in self._streams:
            self.counters.events_dropped += stream.put(event)

    # --- helpers

    def _expect_join(self, endpoint: Endpoint) -> asyncio.Future[str | None]:
        future: asyncio.Future[str | None] = asyncio.get_running_loop().create_future()
        self._joins.setdefault(endpoint, []).append(future)
        return future

    def _active(self) -> tuple[Swim | Serf, CoreDriver[Outgoing, Event]]:
        """Like `_running`, but also fails after `close`. A closed agent can be read but accepts no commands."""
        if self._is_closed:
            raise GossipError("the agent is not running: it was closed")
        return self._running()

    def _running(self) -> tuple[Swim | Serf, CoreDriver[Outgoing, Event]]:
        if self._swim is None or self._driver is None:
            raise GossipError("the agent is not running; use it inside `async with Agent(config) as agent:`")
        return self._swim, self._driver
