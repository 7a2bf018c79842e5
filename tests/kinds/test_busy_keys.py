"""A key remembers each operation id for its ten minutes, and a job's ids until it ends, however many there are."""

import asyncio

import pytest

from crdtmesh.replication.options import KEY_BYTES_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import IDS_MARK, IDS_TYPE, OPERATION_IDS_PER_KEY_MAX
from crdtmesh.replication.state.journal import journal
from crdtmesh.sdk import CallError, Context, Operation, PNCounter, Retry, System, action
from crdtmesh.testing import simulated
from crdtmesh.wire.payload_errors import UnreadableAnswer

pytestmark = pytest.mark.slow

ACTORS = ["ledger", "counter"]
MANY = OPERATION_IDS_PER_KEY_MAX + 128


def shop():
    system, interrupted = System("shop"), set()

    @system.actor("ledger", state=dict)
    class Ledger:
        @action
        def book(self, ctx: Context, cents: int) -> int:
            ctx.state["cents"] = ctx.state.get("cents", 0) + cents
            return ctx.state["cents"]

        @action
        def refund(self, ctx: Context, cents: int) -> None:
            ctx.state["cents"] -= cents

        @action
        def statement(self, ctx: Context, cents: int) -> str:
            return str(self.book(ctx, cents)).ljust(8_000)

    @system.actor("counter", state=PNCounter)
    class Counter:
        @action
        def book(self, ctx: Context[PNCounter], cents: int) -> int:
            if cents:
                ctx.state.increment(cents)
            return ctx.state.value

        @action
        def refund(self, ctx: Context[PNCounter], cents: int) -> None:
            ctx.state.decrement(cents)

    @system.actor("importer")
    class Importer:
        @action(retry=Retry(attempts=2, backoff=1_500, max_backoff=1_500, on=(ConnectionError,)))
        async def load(self, ctx: Context, target: str, count: int) -> list[int]:
            totals = []
            for first in range(0, count, 50):
                rows = [ctx.actor("shop", target, operation_id=f"row {row}") for row in range(first, first + 50)]
                totals += await asyncio.gather(*(row.book(1) for row in rows))
            if ctx.operation_id not in interrupted:
                interrupted.add(ctx.operation_id)
                raise ConnectionError
            return [len(set(totals)), max(totals)]

    @system.actor("auditor")
    class Auditor:
        @action(retry=Retry(attempts=2, backoff=1, on=(ConnectionError,)))
        async def audit(self, ctx: Context, count: int) -> int:
            texts = [await ctx.actor("shop", "ledger", operation_id=f"row {row}").statement(1) for row in range(count)]
            if ctx.operation_id not in interrupted:
                interrupted.add(ctx.operation_id)
                raise ConnectionError
            return len(set(texts))

    return system


def play(story, count=1):
    simulated(shop(), seeds=[1], count=count)(story)()


async def book(client, actor, numbers, name="book"):
    totals = []
    for first in range(0, len(numbers), 64):
        calls = [client.invoke("shop", actor, name, 1, operation_id=f"sale {n}") for n in numbers[first : first + 64]]
        totals += await asyncio.gather(*calls)
    return totals


def replica_of(cluster, node="n1"):
    return cluster._simulation.machines[node].node.engine.replica


def pages(cluster):
    return [
        name for name, _ in replica_of(cluster).marked_rows("shop", IDS_TYPE, IDS_MARK) if journal.JOURNAL_MARK in name
    ]


def page_count(cluster):
    return sum(replica_of(cluster).read(EntryKey("shop", name, IDS_TYPE)) is not None for name in pages(cluster))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("actor", ACTORS)
def test_busy_actor_replays_every_result_after_a_restart_and_forgets_all_later(actor):
    async def story(cluster):
        first = await book(cluster.client(), actor, range(MANY))
        cluster.crash("n1")
        await cluster.recover()
        client = cluster.client()
        assert await book(client, actor, range(0, MANY, 5)) == first[::5]
        for number in (0, 700):
            with pytest.raises(CallError, match="belongs to a call of 'book'"):
                await client.invoke("shop", actor, "refund", 1, operation_id=f"sale {number}")
        assert page_count(cluster) > 0
        await cluster.advance("25m")
        assert page_count(cluster) == 0
        assert await book(client, actor, range(1)) == [MANY + 1]

    play(story)


@pytest.mark.parametrize("actor", ACTORS)
def test_quiet_actor_has_no_journal(actor):
    async def story(cluster):
        await cluster.advance(15)
        await book(cluster.client("n1"), actor, range(127))
        assert replica_of(cluster).journal.is_latched()
        assert pages(cluster) == []

    play(story, count=2)


@pytest.mark.long
@pytest.mark.parametrize("actor", ACTORS)
def test_id_outlasts_its_result_beyond_the_limit_of_details(actor, monkeypatch):
    monkeypatch.setattr(journal, "DETAILS_BYTES_MAX", 1)
    monkeypatch.setattr(journal, "_PAGE_BYTES", 1)

    async def story(cluster):
        client = cluster.client()
        await book(client, actor, range(2 * MANY))
        with pytest.raises(UnreadableAnswer):
            await book(client, actor, range(MANY + 256, MANY + 257))
        assert await client.invoke("shop", actor, "book", 0) == 2 * MANY

    play(story)


@pytest.mark.long
def test_direct_update_is_applied_once_after_many_others():
    async def story(cluster):
        state = cluster.client().state
        for name in [*range(MANY), *range(0, MANY, 50)]:
            await state.update("shop", "visits", "PNCounter", Operation("increment", (1,)), operation_id=str(name))
        assert (await state.get("shop", "visits", "PNCounter")).value == MANY

    play(story)


@pytest.mark.long
@pytest.mark.parametrize("actor", ACTORS)
def test_long_job_is_retried_with_its_first_results(actor):
    async def story(cluster):
        job = await cluster.client().submit("shop", "importer", "load", {"target": actor, "count": 1_500})
        await cluster.advance("40m")
        assert await job.result() == [1_500, 1_500]
        await cluster.advance("25m")
        assert page_count(cluster) == 0

    play(story)


@pytest.mark.long
def test_register_stays_small_while_two_nodes_alternate():
    async def story(cluster):
        await cluster.advance(15)
        states = [cluster.client(node).state for node in ("n1", "n2")]
        key = EntryKey("shop", "leader", "LWWRegister")

        async def write(number):
            await states[number % 2].update(*key, Operation("set", (number,)), operation_id=f"set {number}")

        await states[0].compare_and_set("shop", "leader", None, -1)
        for number in range(1_200):
            await write(number)
            entry = replica_of(cluster).written(key)
            assert entry is None or max(len(data) for _, _, data in entry.store.values()) < 16 * 1024
        for number in range(0, 1_200, 21):
            await write(number)
        assert (await states[0].get(*key, read="majority")).value == 1_199

    play(story, count=3)


def test_register_with_the_longest_key_moves_its_ids_and_survives_a_restart():
    async def story(cluster):
        await cluster.advance(15)
        key = EntryKey("shop", "k" * KEY_BYTES_MAX, "LWWRegister")
        state = cluster.client("n1").state
        await state.compare_and_set("shop", key.key, None, -1)
        for number in range(140):
            await state.update(*key, Operation("set", (number,)), operation_id=f"set {number}")
        cluster.restart("n1")
        await cluster.recover()
        await state.update(*key, Operation("set", (0,)), operation_id="set 0")
        assert page_count(cluster) > 0
        assert (await state.get(*key, read="majority")).value == 139

    play(story, count=2)


def test_sole_node_keeps_more_than_a_megabyte_of_results():
    async def story(cluster):
        first = await book(cluster.client(), "ledger", range(150), "statement")
        assert await book(cluster.client(), "ledger", range(0, 150, 10), "statement") == first[::10]

    play(story)


@pytest.mark.long
def test_job_at_a_sole_node_is_retried_with_its_large_results():
    async def story(cluster):
        job = await cluster.client(timeout=60).submit("shop", "auditor", "audit", 320, job_id="chosen")
        assert await job.result() == 320

    play(story)


@pytest.mark.parametrize("actor", ACTORS)
def test_empty_result_is_replayed_although_older_details_may_be_gone(actor, monkeypatch):
    monkeypatch.setattr(journal, "DETAILS_BYTES_MAX", 1)

    async def story(cluster):
        client = cluster.client()
        replica_of(cluster).start_moving_ids().begin_new_format()
        await book(client, actor, range(200))
        for numbers in (range(200, 201), range(201, 217)):  # alone, and with shared results
            for _ in range(2):
                assert await book(client, actor, numbers, "refund") == [None] * len(numbers)
        assert await client.invoke("shop", actor, "book", 0) == 183

    play(story)
