"""The client of a system that runs in a test, with the methods that control its clock."""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Sequence
from datetime import UTC, datetime
from typing import Final

from crdtmesh.common.durations import Duration, seconds
from crdtmesh.edge.grpc_api.hosts.host_stream import HostStream
from crdtmesh.sdk.actors.system import System
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.client.durable_calls import KeptCall, dead_and_next_calls
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.host_session import HostSession
from crdtmesh.sdk.host.lifespan import lifespan_of
from crdtmesh.sdk.transport import in_process
from crdtmesh.testing.pages import Page
from crdtmesh.testing.system.node import Clock, MemoryNode
from crdtmesh.testing.system.redelivery import MarkingHostStream, repeating

_POLLS_WITHOUT_PAUSE: Final = 20
"""After this many polls, the running handlers are probably waiting for I/O or a thread, so the kit stops spinning."""

_PAUSE_S: Final = 0.001


class NotSettled(AssertionError):
    """Handlers were still running when the timeout of a `SystemKit` ended."""


class SystemKit(Client):
    """A `Client` of the actors that `ActorTestKit.running` has started, which also controls their node's clock.

    Durable work starts in the background, as on a real node. Call `settle` or `advance` before you check its results.
    """

    def __init__(self, address: str, node: MemoryNode, clock: Clock, timeout: Duration) -> None:
        super().__init__(address, timeout=timeout)
        self._node = node
        self._clock = clock

    @property
    def now(self) -> datetime:
        """The node's time and `ctx.now`, in UTC. It does not affect `time.time`, `datetime.now` or `asyncio.sleep`."""
        return _time_of(self._clock)

    def page(self, template: str, holder: str) -> Page:
        """Returns the page of a browser that is signed in to `SYSTEM/TEMPLATE`, as by `crdtmesh pages invite`."""

        async def connect() -> MemoryNode:
            return self._node

        return Page(template, holder, connect, retries=0)

    async def settle(self) -> None:
        """Waits until all work that is due has ended, including the work that it causes. The clock does not move.

        Raises:
            NotSettled: handlers were still running after the kit's timeout.
        """
        try:
            async with asyncio.timeout(self.timeout):
                await self._await_handlers()
        except TimeoutError:
            names = sorted(set(self._node.running_handlers()))
            running = ", ".join(names[:5]) or "calls that keep causing further calls"
            raise NotSettled(f"still running after {self.timeout:g} s of real time: {running}") from None

    async def advance(self, duration: Duration, *, wait: bool = True) -> None:
        """Moves the clock forward, and runs each delayed call, retry, timer and schedule at its due time.

        Idle periods are skipped, so the real time depends on the amount of work, and hardly on the duration.

        Args:
            duration: seconds, a `timedelta`, or a text such as "90s" or "3d".
            wait: whether the clock waits for running handlers. Pass False to let a blocked handler reach its timeout.

        Raises:
            NotSettled: as for `settle`. The timeout applies to each due time.
            ValueError: the duration is malformed or negative.
        """
        until_ms = self._clock.wall_ms() + _length_ms(duration)
        run_due_work = self.settle if wait else self._node.run_until_idle
        await run_due_work()
        while (left_ms := until_ms - self._clock.wall_ms()) > 0:
            self._clock.advance(min(left_ms, self._node.idle_ms()))
            await run_due_work()

    async def dead_letters(self) -> list[KeptCall]:
        """Settles, and returns the calls, jobs and messages that failed for the last time in the past week."""
        await self.settle()
        return [call for call in await dead_and_next_calls(self.unary) if call.phase == "given up"]

    async def _await_handlers(self) -> None:
        polls = 0
        while True:
            await self._node.run_until_idle()
            # A handler's result may have arrived just after the engine's last pass.
            if not self._node.running_handlers() and not self._node.engine.is_awake:
                return
            polls += 1
            if polls > _POLLS_WITHOUT_PAUSE:
                await asyncio.sleep(_PAUSE_S)


@contextlib.asynccontextmanager
async def running(
    systems: Sequence[System], *, now: datetime | None, deliver_twice: bool, timeout_s: float
) -> AsyncIterator[SystemKit]:
    """Runs a node and a host for each system; see `ActorTestKit.running`."""
    if now is None:
        now = datetime.now(UTC)
    if not isinstance(now, datetime) or now.tzinfo is None:
        raise ValueError(f"now: expected a datetime with a time zone, got {now!r:.64}")
    clock = Clock(round(now.timestamp() * 1_000))
    node = MemoryNode(systems[0].name, clock, MarkingHostStream if deliver_twice else HostStream)
    async with contextlib.AsyncExitStack() as stack:
        stack.callback(node.engine.close)
        address = stack.enter_context(in_process.listening(node.connect))
        for system in systems:
            await stack.enter_async_context(lifespan_of(system))
            calls = HostCalls(address, lambda: _time_of(clock))
            await stack.enter_async_context(_hosting(repeating(system) if deliver_twice else system, node, calls))
        kit = await stack.enter_async_context(SystemKit(address, node, clock, timeout_s))
        await kit.settle()
        yield kit


@contextlib.asynccontextmanager
async def _hosting(system: System, node: MemoryNode, calls: HostCalls) -> AsyncIterator[None]:
    """Runs a host, and enters once the node has accepted its actors."""
    users = {name: spec.actor_class() for name, spec in system.actors.items() if not spec.is_template}
    channel = node.connect()
    registered: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    session = HostSession(channel, system, users, calls=calls, on_registered=lambda: registered.set_result(None))
    task = asyncio.create_task(session.run())
    try:
        await asyncio.wait([registered, task], return_when=asyncio.FIRST_COMPLETED)
        if registered.done():
            yield
    finally:
        session.abort()
        await asyncio.wait([task])
        await calls.close()
        await channel.close()
        task.result()  # raises if the node refused the actors


def _time_of(clock: Clock) -> datetime:
    return datetime.fromtimestamp(clock.wall_ms() / 1_000, UTC)


def _length_ms(duration: Duration) -> int:
    length_s = seconds("duration", duration)
    if not 0 <= length_s < math.inf:
        raise ValueError(f"duration: expected 0 s or more, got {duration}; the clock only moves forward")
    return round(length_s * 1_000)
