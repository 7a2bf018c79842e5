"""Each jump of the clock restarts the nodes' waits for an absent voter, so the next jump must not cut them short."""

import pytest

from crdtmesh import testing
from crdtmesh.sdk import Context, PNCounter, System, action, timer
from crdtmesh.testing.cluster import skipping

pytestmark = pytest.mark.slow

HOUR_S = 3_600
NODES = ("n1", "n2", "n3")


def system_with(state, ran):
    system = System("clock")

    @system.actor("bell", state=state)
    class Bell:
        @action
        def ring(self, ctx: Context, kind: str) -> None:
            ran.add(kind)

    @system.actor("tower", state=state)
    class Tower:
        @timer(cron="30 * * * *")
        def by_cron(self, ctx: Context) -> None:
            ran.add("cron schedule")

        @timer(every=HOUR_S)
        def by_timer(self, ctx: Context) -> None:
            ran.add("timer")

        @action
        def ring(self, ctx: Context, kind: str) -> None:
            ran.add(kind)

    @system.actor("worker")
    class Worker:
        @action
        def ring(self, ctx: Context, kind: str) -> None:
            ran.add(kind)

    return system


@pytest.mark.sampled(1)
@pytest.mark.parametrize("absent", NODES)
@pytest.mark.parametrize("fault", ["crash", "partition"])
@pytest.mark.parametrize("state", [dict, PNCounter])
def test_due_work_runs_while_a_voter_is_absent(state, fault, absent):
    ran = set()

    @testing.simulated(system_with(state, ran), seeds=1)
    async def run(cluster):
        first = cluster.client(absent)
        await first.send("clock", "bell", "ring", "gives the queue an owner", delay=1)
        await first.send("clock", "bell", "ring", "delayed call", delay=HOUR_S // 4)
        await first.submit("clock", "worker", "ring", "delayed job", delay=HOUR_S // 3)
        await cluster.advance(5)
        getattr(cluster, fault)(absent)
        ran.clear()

        await cluster.advance(HOUR_S // 4 + 60)
        assert "delayed call" in ran
        await cluster.advance(HOUR_S // 12)
        assert "delayed job" in ran
        await cluster.advance(HOUR_S)
        assert {"cron schedule", "timer"} <= ran
        await cluster.client(max(set(NODES) - {absent})).invoke("clock", "tower", "ring", "call")
        assert "call" in ran

    run()


@pytest.mark.long
@pytest.mark.parametrize(("minutes", "is_too_long"), [(30, False), (60, False), (120, True)])
def test_waits_for_an_absent_voter_do_not_count_toward_the_limit_of_a_run(minutes, is_too_long, monkeypatch):
    monkeypatch.setattr(skipping, "BUSY_S_MAX", 170)
    system, ran = System("clock"), []

    @system.actor("tower", state=dict)
    class Tower:
        @timer(cron="* * * * *")
        def ring(self, ctx: Context) -> None:
            ran.append(ctx)

    @testing.simulated(system, seeds=1)
    async def run(cluster):
        cluster.crash("n1")
        await cluster.advance(minutes * 60 + 30)

    if is_too_long:
        with pytest.raises(testing.Counterexample, match="340 s were simulated in full"):
            run()
    else:
        run()
        assert minutes == len(ran)
