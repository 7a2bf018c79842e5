"""Retries at a busy single-writer actor, on whole nodes that lose pushes and repairs before a takeover.

Each story returns its violations. `planted.ids` has the bugs that they must catch.
"""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final
from unittest import mock

from crdtmesh.replication.anti_entropy.read_repair import NO_SESSION
from crdtmesh.replication.exchange import Exchange
from crdtmesh.replication.state.entries.operation_ids import IDS_MARK, IDS_TYPE
from crdtmesh.replication.state.journal.journal import JOURNAL_MARK
from crdtmesh.runtime.upgrade import UpgradeGate
from crdtmesh.sdk import CallError, Context, Retry, System, action
from crdtmesh.testing import simulated
from crdtmesh.wire.payload_errors import UnreadableAnswer

_SYSTEM: Final = "shop"
_ATTEMPTS_MAX: Final = 100

Loss = Callable[[Exchange, Any], bool]
"""Returns whether a node misses a message."""


def _shop() -> System:
    system, interrupted = System(_SYSTEM), set[str]()

    @system.actor("ledger", unnamed=True, state=dict)
    class Ledger:
        @action
        def book(self, ctx: Context[Any], note: str) -> str:
            ctx.state["count"] = ctx.state.get("count", 0) + 1
            return note

        @action
        async def book_slowly(self, ctx: Context[Any], note: str) -> str:
            await asyncio.sleep(0 if note == "retry" else 20)
            ctx.state["count"] = ctx.state.get("count", 0) + 1
            return note

        @action
        def touch(self, ctx: Context[Any]) -> None:
            ctx.state["touches"] = ctx.state.get("touches", 0) + 1

        @action
        def count(self, ctx: Context[Any]) -> int:
            return int(ctx.state.get("count", 0))

    @system.actor("importer")
    class Importer:
        @action(retry=Retry(attempts=2, backoff=1_500, max_backoff=1_500, on=(ConnectionError,)))
        async def load(self, ctx: Context[Any], count: int) -> list[str]:
            attempt = "retry" if ctx.operation_id in interrupted else "first"
            rows = [ctx.actor(_SYSTEM, "ann", parent="ledger", operation_id=f"row {row}") for row in range(count)]
            notes = [await row.book(attempt) for row in rows]
            if attempt == "first":
                interrupted.add(ctx.operation_id)
                raise ConnectionError
            return sorted(set(notes))

    return system


class Story:
    """A simulated cluster with one ledger.

    Attributes:
        losses: which messages are lost, by the name of their handler in `Exchange`.
    """

    def __init__(self, cluster: Any, losses: dict[str, Loss], seed: int) -> None:
        self.cluster = cluster
        self.losses = losses
        self.random = random.Random(seed)
        self.violations: list[str] = []

    def engine(self, node: str) -> Any:
        """Returns a node's engine."""
        return self.cluster._simulation.machines[node].node.engine

    def owner(self) -> str:
        """Returns the node at which the ledger is active."""
        active = {node: self.engine(node).runtime._turns.state_access.activations for node in self.cluster.names}
        return str(next(node for node, keys in active.items() if any("ann" in key.key for key in keys)))

    def page_count(self) -> int:
        """Returns the number of journal pages at all nodes."""
        rows = [self.engine(node).replica.marked_rows(_SYSTEM, IDS_TYPE, IDS_MARK) for node in self.cluster.names]
        return sum(JOURNAL_MARK in name for found in rows for name, _ in found)

    async def call(self, node: str, name: str, *argument: str, **options: Any) -> Any:
        """Calls the ledger once."""
        return await self.cluster.client(node).invoke(_SYSTEM, "ann", name, *argument, parent="ledger", **options)

    async def book(self, rows: range, note: str = "first", nodes: Iterable[str] = (), lanes: int = 16) -> set[str]:
        """Books each row under its id, until that succeeds. Returns the different results."""
        clients = [self.cluster.client(node, timeout=3) for node in nodes or self.cluster.names]
        results: set[str] = set()

        async def lane(own: range) -> None:
            for row in own:
                for attempt in range(row, row + _ATTEMPTS_MAX):
                    client = clients[attempt % len(clients)]
                    try:
                        results.add(
                            await client.invoke(
                                _SYSTEM, "ann", "book", note, parent="ledger", operation_id=f"row {row}"
                            )
                        )
                    except UnreadableAnswer:
                        results.add("no result")
                    except CallError:
                        await asyncio.sleep(0.3)
                        continue
                    break

        await asyncio.gather(*(lane(rows[first::lanes]) for first in range(lanes)))
        return results

    async def expect_count(self, expected: int, node: str = "n1") -> None:
        """Checks the number of bookings."""
        self.expect("bookings", await self.call(node, "count"), expected)

    def expect(self, name: str, found: object, expected: object) -> None:
        """Records a violation unless two values are equal."""
        if found != expected:
            self.violations.append(f"{name}: {expected} expected, {found} found")


async def _wait(seconds: int) -> None:
    """Unlike `advance`, this skips no time, so the nodes notice a fault."""
    for _ in range(seconds):
        await asyncio.sleep(1)


def _has_proofs(push: Any) -> bool:
    names = [part.name.key for _, events in push.sections for event in events for part in event.parts]
    return any(JOURNAL_MARK in name and "\0p\0" in name for name in names)


async def successor_lacks_the_blocks(story: Story) -> None:
    """One peer misses every push with proofs, and anti-entropy is too late. It then takes the actor over."""
    await story.book(range(1))
    owner = story.owner()
    successor, other = story.random.sample([node for node in story.cluster.names if node != owner], 2)
    replica = story.engine(successor).replica

    def misses(exchange: Exchange, push: Any) -> bool:
        return exchange is replica._exchange and _has_proofs(push)

    story.losses.update(on_push=misses, on_repair=lambda exchange, _: exchange is replica._exchange)
    await story.book(range(300), nodes=[owner])
    story.cluster.stop(f"{other}.host")
    story.cluster.crash(owner)
    await _wait(1)
    story.losses["on_repair"] = lambda _, repair: repair.session != NO_SESSION
    await story.book(range(300), nodes=[successor])
    await story.expect_count(300, successor)


async def only_the_values_arrive(story: Story) -> None:
    """Both peers miss the pushes with proofs and all repairs, but confirm later writes. The owner then crashes."""
    await story.book(range(120))
    owner = story.owner()
    story.losses.update(on_push=lambda _, push: _has_proofs(push), on_repair=lambda _, __: True)
    for row in range(120, 145):
        with contextlib.suppress(CallError):
            await story.call(owner, "book", "first", operation_id=f"row {row}", timeout=0.1)
        with contextlib.suppress(CallError):
            await story.call(owner, "touch", timeout=0.1)
    story.cluster.crash(owner)
    await _wait(1)
    story.losses.clear()
    others = [node for node in story.cluster.names if node != owner]
    await story.book(range(145), nodes=others)
    await story.expect_count(145, others[0])


async def lost_writes_run_again(story: Story) -> None:
    """A partitioned owner makes many writes that lose. Their ids must not count."""
    await story.book(range(200))
    owner = story.owner()
    others = [node for node in story.cluster.names if node != owner]
    story.cluster.partition(owner)
    calls = [story.call(owner, "book", "lost", operation_id=f"row {row}", write="local") for row in range(200, 350)]
    await asyncio.gather(*calls, return_exceptions=True)
    await _wait(5)
    await story.book(range(1000, 1001), nodes=others)
    story.cluster.heal()
    await _wait(10)
    story.expect("results", await story.book(range(200, 350), "retry", nodes=others), {"retry"})
    await story.expect_count(351)


async def import_after_a_deletion(story: Story) -> None:
    """An operator deletes the actor. The same ids then book again, while the old pages still exist."""
    await story.book(range(200))
    await story.cluster.client().delete(_SYSTEM, "ann", parent="ledger")
    await _wait(40)
    await story.book(range(1000, 1200))
    await story.book(range(200))
    await story.expect_count(400)


async def job_resumes_late(story: Story) -> None:
    """A job makes all its calls again, long after the ten minutes of their ids."""
    job = await story.cluster.client().submit(_SYSTEM, "importer", "load", 200)
    await story.cluster.advance("40m")
    story.expect("results", await job.result(), ["first"])
    await story.expect_count(200)


async def attempts_overlap(story: Story) -> None:
    """Several attempts of one call are in flight at once."""
    await story.book(range(1))
    attempts = [story.call(story.owner(), "book_slowly", "first", operation_id="slow", timeout=90) for _ in range(3)]
    await asyncio.gather(*attempts)
    await story.expect_count(2)


async def attempt_outlasts_a_takeover(story: Story) -> None:
    """A slow attempt ends after another owner has applied its retry."""
    await story.book(range(1))
    owner = story.owner()
    other = next(node for node in story.cluster.names if node != owner)
    slow = asyncio.ensure_future(story.call(owner, "book_slowly", "first", operation_id="slow", timeout=60))
    await _wait(1)
    story.cluster.partition(owner)
    await _wait(6)
    await story.call(other, "book_slowly", "retry", operation_id="slow")
    story.cluster.heal()
    await asyncio.gather(slow, return_exceptions=True)
    await story.expect_count(2)
    story.expect("result", await story.call(other, "book_slowly", "retry", operation_id="slow"), "retry")


async def later_attempt_loses(story: Story) -> None:
    """Two owners each apply one id without a majority, and the earlier write is adopted."""
    cluster = story.cluster
    await story.book(range(1))
    first = story.owner()
    second, third = [node for node in cluster.names if node != first]
    cluster.stop(f"{third}.host")
    await story.call(first, "touch")
    cluster.partition(first)
    await story.call(first, "book", "adopted", operation_id="row 1", write="local")
    await _wait(6)
    with contextlib.suppress(CallError):  # it takes a ballot, but its write reaches no peer
        story.losses.update(on_push=lambda _, __: True, on_repair=lambda _, __: True)
        await story.call(second, "touch", write="local")
    await story.call(second, "book", "lost", operation_id="row 1", write="local")
    story.losses.clear()
    cluster.heal()
    cluster.partition(second)
    await _wait(10)
    await story.call(first, "touch")
    cluster.heal()
    await _wait(10)
    story.expect("results", await story.book(range(1, 2), "retry"), {"adopted"})


async def gate_stays_closed(story: Story) -> None:
    """A member runs the previous release, which would not find an id in the journal."""
    await story.book(range(200))
    story.expect("pages", story.page_count(), 0)


Tale = Callable[[Story], Awaitable[None]]

STORIES: Final[tuple[Tale, ...]] = (
    successor_lacks_the_blocks,
    only_the_values_arrive,
    lost_writes_run_again,
    import_after_a_deletion,
    job_resumes_late,
    attempts_overlap,
    attempt_outlasts_a_takeover,
    later_attempt_loses,
    gate_stays_closed,
)


def run(tale: Tale, seed: int) -> list[str]:
    """Runs a story on three nodes, and returns its violations."""
    losses: dict[str, Loss] = {}
    violations: list[str] = []

    def lossy(name: str) -> Any:
        handle = getattr(Exchange, name)

        def receive(self: Exchange, source: str, message: Any, system: Any, frame: Any) -> None:
            if not (system.name == _SYSTEM and name in losses and losses[name](self, message)):
                handle(self, source, message, system, frame)

        return mock.patch.object(Exchange, name, receive)

    @simulated(_shop(), seeds=[seed], count=3)
    async def test(cluster: Any) -> None:
        story = Story(cluster, losses, seed)
        while is_upgraded and not all(story.engine(node).runtime.upgrade.is_latched for node in cluster.names):  # noqa: ASYNC110
            await asyncio.sleep(0.5)
        await tale(story)
        losses.clear()
        violations.extend(story.violations)

    is_upgraded = tale is not gate_stays_closed
    gate = contextlib.nullcontext() if is_upgraded else mock.patch.object(UpgradeGate, "is_open", new=False)
    with lossy("on_push"), lossy("on_repair"), gate:
        test()
    return violations
