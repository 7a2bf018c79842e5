"""A handler outlives its node's lease. Its calls are applied once, whether or not another node finishes its work."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from crdtmesh.common.call_metadata import WORK_METADATA
from crdtmesh.common.work_tags import WorkTag, parse_tag
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.routing.work_tagging import for_peer
from crdtmesh.runtime.state import state_lineage
from crdtmesh.runtime.turns.deduplication.late_attempts import LateAttempts
from crdtmesh.sdk import CallError, Context, Retry, System, action, listens
from tests.unit.crdtmesh.runtime.turns.retry_mesh import RetryMesh
from tests.unit.crdtmesh.testing.cluster.scenarios import passes

pytestmark = pytest.mark.slow

WINDOW = 8
# Their nodes differ, so that some calls stay at their node and others go to a peer.
LEDGERS = ("ledger-0", "ledger-1", "ledger-2")


@pytest.fixture(autouse=True)
def small_window(monkeypatch):
    monkeypatch.setattr(state_lineage, "OPERATION_IDS_PER_KEY_MAX", WINDOW)


class Office:
    """An application whose clerk books an entry in a ledger. The first attempt for "late" waits until it is released.

    Attributes:
        node: where that attempt runs.
        errors: what its nested call has raised.
    """

    def __init__(self, how: str, ledger: str, attempts: int = 5) -> None:
        self.system = System("office")
        self.ledger = ledger
        self.node = ""
        self.is_released = False
        self.errors = []
        office = self

        @self.system.actor("ledger", unnamed=True, state=dict)
        class Ledger:
            @action
            def add(self, ctx: Context, entry: str) -> None:
                ctx.state.setdefault("entries", []).append(entry)

            @action
            def entries(self, ctx: Context) -> list[str]:
                return ctx.state.get("entries", [])

        @self.system.actor("clerk", concurrent=True)
        class Clerk:
            @action(retry=Retry(attempts))
            @listens("entries")
            async def book(self, ctx: Context, entry: str) -> str:
                if entry == "late" and not office.node:
                    await office.hold(ctx)
                if how == "pipe":
                    ctx.pipe(ledger, "add", entry, parent="ledger")
                else:
                    await office.add(ctx, entry)
                return entry

    async def hold(self, ctx: Context) -> None:
        self.node = ctx.node_name
        try:
            while not self.is_released:  # noqa: ASYNC110 - the test is in another simulated process
                await asyncio.sleep(0.05)
        except asyncio.CancelledError:
            await asyncio.sleep(2)  # until all nodes have removed the job
            with contextlib.suppress(CallError):
                await self.add(ctx, "cleaned up")
            raise

    async def add(self, ctx: Context, entry: str) -> None:
        try:
            await ctx.actor("office", self.ledger, parent="ledger").add(entry)
        except CallError as error:
            self.errors.append(error)
            raise

    async def start(self, client, kind: str, entry: str = "late") -> None:
        if kind == "job":
            await client.submit("office", "clerk", "book", entry, job_id=entry)
        elif kind == "message":
            await client.publish("office", "entries", entry, keep=True)
        else:
            await client.send("office", "clerk", "book", entry, delay=0, call_id=entry)
        await asyncio.sleep(0.5)

    async def fill_window(self, client, kind: str) -> None:
        for number in range(WINDOW + 2):
            await self.start(client, kind, f"other-{number}")

    async def lose_lease_briefly(self, cluster) -> None:
        cluster.partition(self.node)
        await cluster.advance(2.5)
        cluster.heal()
        await cluster.advance(5)

    async def entries(self, cluster) -> list[str]:
        assert [] == await cluster.dead_letters()
        entries = await cluster.client().actor("office", self.ledger, parent="ledger").entries()
        return [entry for entry in entries if not entry.startswith("other")]


@pytest.mark.long
@pytest.mark.parametrize("ledger", LEDGERS)
@pytest.mark.parametrize(
    ("kind", "how", "is_caught_up"), [("call", "nested", False), ("call", "pipe", True), ("message", "nested", True)]
)
def test_call_of_work_that_another_node_has_finished_is_not_applied_again(kind, how, is_caught_up, ledger):
    office = Office(how, ledger)

    async def test(cluster):
        await office.start(cluster.client(), kind)
        others = [node for node in cluster.names if node != office.node]
        cluster.partition(office.node)
        await cluster.advance(12)
        await office.fill_window(cluster.client(*others), kind)
        for node in others:
            cluster.restart(node)
        await cluster.advance(10)
        office.is_released = not is_caught_up
        await cluster.advance(0.1)
        cluster.heal()
        await cluster.advance(10)
        office.is_released = True
        await cluster.advance(10)
        assert ["late"] == await office.entries(cluster)

    passes(test, office.system, count=3)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("kind", "ledger"), list(zip(["call", "message", "job"], LEDGERS, strict=True)))
def test_call_of_unfinished_work_runs_at_a_busy_actor(kind, ledger):
    office = Office("nested", ledger, attempts=1)

    async def test(cluster):
        await office.start(cluster.client(), kind)
        await office.lose_lease_briefly(cluster)
        await office.fill_window(cluster.client(), "job" if kind == "job" else "call")
        office.is_released = True
        assert ["late"] == await office.entries(cluster)

    passes(test, office.system, count=3)
    assert [] == office.errors


@pytest.mark.long
@pytest.mark.parametrize("ledger", LEDGERS)
def test_job_that_was_submitted_in_a_partition_makes_its_call_as_the_partition_heals(ledger):
    office = Office("nested", ledger, attempts=1)

    async def test(cluster):
        cluster.partition("n1")
        await cluster.advance(15)
        await office.start(cluster.client("n1"), "job")
        await office.fill_window(cluster.client("n2"), "job")
        office.is_released = True
        await cluster.advance(0.1)
        cluster.heal()
        await cluster.advance(10)
        assert ["late"] == await office.entries(cluster)

    passes(test, office.system, count=3)
    assert [] == office.errors


@pytest.mark.long
def test_cancelled_job_cleans_up_at_a_busy_actor():
    office = Office("nested", LEDGERS[0])

    async def test(cluster):
        await office.start(cluster.client(), "job")
        await office.lose_lease_briefly(cluster)
        await office.fill_window(cluster.client(), "job")
        await cluster.client().job("late").cancel()
        await cluster.advance(5)
        entries = await cluster.client().actor("office", office.ledger, parent="ledger").entries()
        assert "cleaned up" in entries

    passes(test, office.system, count=3)


def test_call_that_was_replaced_while_it_ran_reaches_an_actor_that_has_all_recent_ids():
    office = Office("nested", LEDGERS[0])

    async def test(cluster):
        await office.start(cluster.client(), "call")
        await office.lose_lease_briefly(cluster)
        await cluster.client().send("office", "clerk", "book", "tomorrow", delay="1d", call_id="late")
        office.is_released = True
        assert ["late"] == await office.entries(cluster)

    passes(test, office.system, count=3)


class SlowLease:
    """A lease whose catch-up has reached only the nodes in `reached`."""

    def __init__(self):
        self.is_current = False
        self.reached = set()

    def begin_catch_up(self):
        self.reached = set()
        return 1

    def has_caught_up(self, round_number):
        return "majority" in self.reached

    def has_caught_up_with(self, round_number, peers):
        return self.reached.issuperset(peers)


@pytest.mark.stand_in
def test_verdict_waits_for_the_removals_of_a_majority_and_for_the_work_of_the_sender():
    lease, stored = SlowLease(), {b"work"}
    late = LateAttempts(SimpleNamespace(lease=lease, now_ns=2), SimpleNamespace(is_stored=stored.__contains__))
    turn = SimpleNamespace(work=WorkTag(b"work"), queued_ns=1, caller=SimpleNamespace(peer="sender"))
    assert late.is_open(turn) is None
    lease.is_current = True
    assert late.is_open(turn) is True

    stored.clear()
    assert late.is_open(turn) is None
    lease.reached.add("majority")
    assert late.is_open(turn) is None
    lease.reached.add("sender")
    assert late.is_open(turn) is False


def test_tag_tells_a_peer_that_its_attempt_is_late():
    kernel = RetryMesh().runtime("a")._kernel
    tag = WorkTag(b"12345678", doubt_ms=5, due_ms=7)
    extra = CallExtra({}, None, work=tag._replace(started_ns=kernel.lease.since_ns - 1))
    assert tag._replace(is_late=True) == parse_tag(for_peer(kernel, extra).metadata[WORK_METADATA])
