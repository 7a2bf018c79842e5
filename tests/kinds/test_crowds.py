"""Many requests for registers, and much durable work for one actor."""

import asyncio
from unittest import mock

import pytest

from crdtmesh.engine.engine import LINGER_NS_MAX
from crdtmesh.sdk import Context, System, action, listens
from crdtmesh.testing.cluster.world.shapes import PathShape
from tests.applications.machines import outcome, simulate

pytestmark = pytest.mark.slow

system = System("shop")


@system.actor("ledger", state=dict)
class Ledger:
    @listens("payments")
    async def book(self, ctx: Context) -> None:
        ctx.state["count"] = ctx.state.get("count", 0) + 1

    @action
    def count(self, ctx: Context) -> int:
        return ctx.state.get("count", 0)


@system.actor("clerk")
class Clerk:
    @action
    def rest(self, ctx: Context) -> None:
        pass


@pytest.mark.long
def test_thousand_contended_claims_all_get_an_answer_and_a_held_lock_is_renewed():
    async def scenario(cluster):
        states = [cluster.client(name).state for name in cluster.names]
        for state in states:
            await state.swap("shop", "warm", 1)
        # Narrow links stand for busy nodes: a round trip grows with the load.
        cluster.shape_links(PathShape(delay_ns_min=1_000_000, delay_ns_max=1_250_000, bytes_per_s=50_000))
        async with cluster.client("n1").lock("shop", "printer", ttl=9):
            seats = [
                asyncio.gather(*[state.compare_and_set("shop", f"s{seat}", None, "taken") for state in states])
                for seat in range(333)
            ]
            for claims in await asyncio.gather(*seats):
                assert 1 == sum(claim.applied for claim in claims)

    simulate(scenario, system)


@pytest.mark.long
def test_many_uncontended_registers_are_written_over_a_long_link():
    async def scenario(cluster):
        state = cluster.client("n1").state
        await state.swap("shop", "warm", 1)
        cluster.delay_links(100)
        swaps = await asyncio.gather(*[state.swap("shop", f"s{number}", 1, timeout=2) for number in range(500)])
        assert {None} == {swap.previous for swap in swaps}

    simulate(scenario, system)


def test_queued_claims_without_a_majority_fail_together_and_later_ones_survive_the_partition():
    async def scenario(cluster):
        state = cluster.client("n1").state
        await state.swap("shop", "warm", 1)
        cluster.partition("n1")
        early = asyncio.gather(*[outcome(state.swap("shop", f"s{number}", 1)) for number in range(200)])
        await cluster.wait(4.9)
        late = asyncio.ensure_future(state.swap("shop", "late", 1))
        await cluster.wait(0.5)
        cluster.heal()
        assert all("no majority" in str(error) for error in await early)
        assert None is (await late).previous

    simulate(scenario, system)


@pytest.mark.stand_in
def test_busy_actor_shares_its_commits_unless_a_client_waits():
    async def commits_of_a_backlog(cluster, *, is_polled):
        client, commits = cluster.client("n1"), cluster.latest["n1"].engine.commits
        await client.pause_calls("shop", "ledger")
        await asyncio.gather(*[client.publish("shop", "payments", keep=True) for _ in range(100)])
        job = await client.submit("shop", "clerk", "rest", delay=3)
        polling = asyncio.ensure_future(job.result() if is_polled else asyncio.sleep(0))
        with mock.patch.object(commits, "write", wraps=commits.write) as write:
            await client.resume_calls("shop", "ledger")
            await cluster.wait(2)
        await polling
        return write.call_count

    async def scenario(cluster):
        shared = await commits_of_a_backlog(cluster, is_polled=False)
        assert 2 * shared < await commits_of_a_backlog(cluster, is_polled=True)
        cluster.crash("n1")
        await cluster.recover()
        assert 200 == await cluster.client("n1").actor(Ledger, "ledger").count()

    simulate(scenario, system, nodes=1)


@pytest.mark.long
def test_busy_actor_does_not_delay_the_quorum_writes_of_a_peer():
    slow = System("shop")

    @slow.actor("ledger", state=dict)
    class SlowLedger(Ledger):
        @listens("payments")
        async def book(self, ctx: Context) -> None:
            await asyncio.sleep(0.002)  # instant turns are pipelined, and end a backlog within a few round trips
            await super().book(ctx)

    async def longest_write_s(cluster):
        """Writes at both nodes, because either may own the actor. Returns virtual time."""
        loop, times_s = asyncio.get_running_loop(), []
        for name in 3 * cluster.names:
            await cluster.wait(0.013)
            start_s = loop.time()
            await cluster.client(name).counter("shop", "visits", write="majority").increment()
            times_s.append(loop.time() - start_s)
        return max(times_s)

    async def scenario(cluster):
        client = cluster.client("n1")
        await client.actor(SlowLedger, "ledger").count()
        await client.pause_calls("shop", "ledger")
        await asyncio.gather(*[client.publish("shop", "payments", keep=True) for _ in range(400)])
        usual_s = await longest_write_s(cluster)
        await client.resume_calls("shop", "ledger")
        assert await longest_write_s(cluster) < usual_s + LINGER_NS_MAX / 1e9 / 4
        assert 0 < (await client.state.get("shop", "ledger")).value["count"] < 400

    simulate(scenario, slow, nodes=2)
