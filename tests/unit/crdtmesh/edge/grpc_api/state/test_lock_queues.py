"""`State.AwaitLock`: the SDK's locks against a node in memory, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.hosts.host_stream import HostStream
from crdtmesh.sdk.errors import CallError, ConnectionLost, InvalidRequest, LockTaken, NodeDraining
from crdtmesh.sdk.handles.locks import Lock
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.unary import UnaryCalls
from crdtmesh.testing.system import node
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2
from tests.unit.crdtmesh.sdk.virtual_time import Clock

NAMES = ("shops", "printer")


class LockNode:
    """A node whose leases expire only when a test advances `clock`, and the requests that it has received."""

    def __init__(self) -> None:
        self.clock = node.Clock(2 * 10**12)
        self.node = node.MemoryNode("shops", self.clock, HostStream)
        self.queues = self.node._servicers["crdtmesh.v1.State"].locks
        self.requests: Counter[str] = Counter()
        self.state = StateClient(self.call)
        self.turns: list[Any] = []
        self._calls = UnaryCalls(self.node.connect())

    async def call(self, method: str, request: Any, timeout: float | None = None) -> Any:  # noqa: ASYNC109
        self.requests[method] += 1
        self._calls._count = 0  # this node has no multiplexed stream
        return await self._calls.call(method, request, timeout_s=timeout or 10)

    def lock(self, node: Any = None, **options: Any) -> Lock:
        return Lock(StateClient(node) if node else self.state, None, NAMES, **options)

    async def take_turn(self, name: Any, hold_s: float = 0.01, **options: Any) -> int:
        async with self.lock(**options) as token:
            self.turns.append(name)
            await asyncio.sleep(hold_s)
            assert name == self.turns[-1], "another waiter has entered"
        return token

    async def arrive(self, name: Any, **options: Any) -> asyncio.Task[int]:
        """Starts a waiter, and returns when it has joined the queue."""
        task = asyncio.create_task(self.take_turn(name, **options))
        await asyncio.sleep(0.0001)
        return task

    async def tickets(self) -> tuple[str, ...]:
        entry = await self.state.get("shops", "lock-queue/printer", "ORSet")
        return () if entry is None else entry.value

    async def change_tickets(self, operation: str, *tickets: str) -> None:
        await self.state.update("shops", "lock-queue/printer", "ORSet", [Operation(operation, (t,)) for t in tickets])


Run = Callable[[Callable[[LockNode], Awaitable[Any]]], Any]


@pytest.fixture
def run() -> Iterator[Run]:
    """Runs a story on a new node, and checks that the node keeps nothing afterwards."""
    loop = Clock()

    async def checked(story: Callable[[LockNode], Awaitable[Any]]) -> Any:
        mesh = LockNode()
        result = await asyncio.wait_for(story(mesh), 600)
        await asyncio.sleep(0.001)
        assert not await mesh.tickets()
        assert not mesh.queues.by_lock
        assert not mesh.node.engine.watches.callbacks
        mesh.node.engine.close()
        return result

    yield lambda story: loop.run_until_complete(checked(story))
    loop.close()


def now_s() -> float:
    return asyncio.get_running_loop().time()


def test_contended_turn_takes_two_requests_and_leaves_the_lock_no_idle_time(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        async def work(name: int) -> list[int]:
            return [await mesh.take_turn(name) for _ in range(4)]

        tokens = await asyncio.gather(*map(work, range(3)))
        assert mesh.turns[:3] * 4 == mesh.turns
        assert 12 == len({token for each in tokens for token in each})
        assert {"State.AwaitLock": 12, "State.CompareAndSet": 12} == mesh.requests
        assert pytest.approx(12 * 0.01) == now_s()

    run(story)


@pytest.mark.stand_in
def test_release_and_next_acquisition_share_a_commit(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        async with mesh.lock():
            waiter = await mesh.arrive("next")
            commits = []
            persisted = mesh.node.engine.persisted
            mesh.node.engine.persisted = lambda seq, error: (commits.append(seq), persisted(seq, error))
        await asyncio.sleep(0.001)
        assert ["next"] == mesh.turns
        assert 1 == len(set(commits))
        await waiter

    run(story)


@pytest.mark.slow
def test_long_queue_keeps_its_order_at_four_requests_a_turn(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        async with mesh.lock():
            waiters = [await mesh.arrive(number, hold_s=0.2) for number in range(40)]
        tokens = await asyncio.gather(*waiters)
        assert [*range(40)] == mesh.turns
        assert sorted(set(tokens)) == tokens
        assert mesh.requests.total() <= 4 * 41

    run(story)


@pytest.mark.slow
@pytest.mark.parametrize("wait_s", [0.5, 30])
def test_waiter_that_times_out_or_is_cancelled_leaves_the_queue(run: Run, wait_s: float) -> None:
    async def story(mesh: LockNode) -> None:
        async with mesh.lock():
            waiters = [await mesh.arrive(number) for number in range(4)]
            began_s = now_s()
            with pytest.raises(LockTaken, match="shops/printer is held by "):
                await mesh.take_turn("impatient", wait=wait_s)
            assert pytest.approx(wait_s, abs=0.01) == now_s() - began_s
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(mesh.take_turn("cancelled"), wait_s)
            await asyncio.sleep(0.001)
            assert 4 == len(await mesh.tickets())
        await asyncio.gather(*waiters)
        assert [0, 1, 2, 3] == mesh.turns

    run(story)


@pytest.mark.parametrize(("frozen", "delay_s_max"), [(1, 1.1), (30, 4.1)])
def test_frozen_waiters_are_skipped_and_never_given_the_lock(run: Run, frozen: int, delay_s_max: float) -> None:
    async def story(mesh: LockNode) -> None:
        async with mesh.lock():
            requests = [
                state_pb2.AwaitLockRequest(name="printer", holder=f"frozen-{number}", wait_ms=100_000)
                for number in range(frozen)
            ]
            polls = asyncio.gather(*(mesh.call("State.AwaitLock", request, 200) for request in requests))
            await asyncio.sleep(0.001)
            waiter = await mesh.arrive("live")
            await asyncio.sleep(5)
        released_s = now_s()
        await waiter
        assert 1 <= now_s() - released_s < delay_s_max
        assert not any(response.HasField("attempt") for response in await polls)

    run(story)


def test_dead_ticket_is_removed_although_each_waiter_gives_up_sooner(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        await mesh.change_tickets("add", f"{0:015} dead")
        for number in range(2):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(mesh.take_turn(number), 0.3)
            await asyncio.sleep(5)
        assert [1] == mesh.turns

    run(story)


def test_waiters_keep_their_order_when_their_tickets_are_removed(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        async with mesh.lock():
            waiters = [await mesh.arrive(number) for number in range(6)]
            await asyncio.sleep(1.5)
            tickets = await mesh.tickets()
            await mesh.change_tickets("remove", *tickets)
            await asyncio.sleep(0.001)
            assert tickets == await mesh.tickets()
        await asyncio.gather(*waiters)
        assert [*range(6)] == mesh.turns

    run(story)


def test_waiter_gets_the_lock_when_the_lease_of_a_dead_holder_expires(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        dead = await mesh.state.compare_and_set("shops", "lock/printer", None, "dead", ttl=15)
        waiter = await mesh.arrive("next")
        mesh.clock.advance(16_000)
        mesh.node.engine.wake()
        assert dead.version < await waiter
        assert now_s() < 0.1

    run(story)


def test_waiter_whose_reply_was_lost_does_not_queue_behind_itself(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        async def lossy(method: str, *arguments: Any) -> Any:
            response = await mesh.call(method, *arguments)
            if method.endswith("AwaitLock") and mesh.requests[method] == 1:
                raise ConnectionLost("broken", outcome="unknown")
            return response

        await mesh.take_turn("unlucky", node=lossy)
        assert now_s() < 1

    run(story)


def test_node_that_stops_returns_the_tickets_and_refuses_further_waiters(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        request = state_pb2.AwaitLockRequest(name="printer", holder="anna", wait_ms=9_000, ttl_ms=15_000)
        async with mesh.lock():
            poll = asyncio.create_task(mesh.call("State.AwaitLock", request))
            await asyncio.sleep(0.001)
            mesh.queues.dismiss()
            ticket = (await poll).ticket
            assert now_s() < 0.1
            assert (ticket,) == await mesh.tickets()
            with pytest.raises(NodeDraining):
                await mesh.call("State.AwaitLock", request)
            await mesh.change_tickets("remove", ticket)

    run(story)


def test_waiter_above_the_limit_is_refused(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("crdtmesh.edge.grpc_api.state.lock_queues.WAITERS_MAX", 2)

    async def story(mesh: LockNode) -> None:
        async with mesh.lock():
            waiters = [await mesh.arrive(number) for number in range(2)]
            with pytest.raises(CallError, match="2 programs wait for this lock"):
                await mesh.call("State.AwaitLock", state_pb2.AwaitLockRequest(name="printer", holder="third"))
        await asyncio.gather(*waiters)

    run(story)


@pytest.mark.parametrize("fields", [{}, {"holder": "a" * 129}, {"holder": "anna", "ticket": "7 anna"}])
def test_malformed_request_is_refused(run: Run, fields: dict[str, str]) -> None:
    async def story(mesh: LockNode) -> None:
        with pytest.raises(InvalidRequest, match="expected a holder of 1 to 128 characters"):
            await mesh.call("State.AwaitLock", state_pb2.AwaitLockRequest(name="printer", **fields))

    run(story)


def test_cancelled_waiter_does_not_get_the_lock_if_its_release_overtakes_the_cancellation(run: Run) -> None:
    async def story(mesh: LockNode) -> None:
        async with mesh.lock():
            waiter = await mesh.arrive("cancelled", node=lambda *call: asyncio.shield(mesh.call(*call)))
            waiter.cancel()
            await asyncio.wait([waiter])
        await mesh.take_turn("next", wait=5)

    run(story)
