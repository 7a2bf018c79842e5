"""The faults that a test injects by hand, releases, programs, outside services and the passing of time."""

import asyncio
import contextlib
import time
from datetime import timedelta

import pytest

from crdtmesh.sdk import CallError, Client, Context, NotConnected, Retry, System, action, timer
from crdtmesh.testing import NotSettled
from crdtmesh.testing.cluster import settling, skipping
from crdtmesh.testing.cluster.runs import play
from tests.unit.crdtmesh.testing.cluster.scenarios import Log, fault_lines, passes, retried, running, system, work

pytestmark = pytest.mark.slow


def test_acknowledged_write_and_delayed_call_survive_a_crash_of_all_nodes() -> None:
    async def test(cluster) -> None:
        log = cluster.client().actor(Log, "log")
        await log.add("first")
        await log.add_later(3 * 86_400)
        for node in cluster.names:
            cluster.crash(node)
        await cluster.recover()
        await cluster.advance("1h")
        assert ["first", "second"] == await log.add("second")

    passes(test, count=3)


def test_minority_refuses_writes_until_the_partition_heals() -> None:
    async def test(cluster) -> None:
        cluster.partition("n3")
        await cluster.advance("1h")
        with pytest.raises(CallError):
            await cluster.client("n3").actor(Log, "log").add("minority")
        assert ["majority"] == await cluster.client("n1").actor(Log, "log").add("majority")
        cluster.heal()
        await cluster.advance("30s")
        assert "majority" in await cluster.client("n3").actor(Log, "log").add("healed")

    passes(test, count=3)


def test_days_pass_and_delayed_call_runs_at_its_time() -> None:
    async def test(cluster) -> None:
        await cluster.client().actor(Log, "log").add_later(2 * 86_400)
        await cluster.advance("3d")

    assert passes(test).story.formatted()[-1].startswith("2d 00:00:00.")


def test_call_right_after_a_jump_is_not_delayed_by_the_next_jump() -> None:
    async def test(cluster) -> None:
        counter = cluster.client().counter("app", "visits")
        for tenths in range(20):
            await cluster.advance(20 + tenths / 10)
            for _ in range(5):
                began = cluster.now
                await counter.increment(1)
                assert cluster.now - began < timedelta(seconds=0.5)
                await asyncio.sleep(0.1)

    passes(test)


def test_new_connection_is_not_delayed_by_a_jump(monkeypatch) -> None:
    monkeypatch.setattr(skipping, "_RETRY_NS", 0)  # look for a jump after every event

    async def test(cluster) -> None:
        await cluster.advance(20)
        await asyncio.sleep(1)
        began = cluster.now
        await cluster.client().status()
        assert cluster.now - began < timedelta(seconds=0.5)

    passes(test)


def test_dead_letters_are_not_reported_as_none_while_no_node_answers(monkeypatch) -> None:
    monkeypatch.setattr(settling, "_SETTLE_S_MAX", 5)

    async def test(cluster) -> None:
        cluster.crash("n1")
        with pytest.raises(NotSettled, match="no node answers"):
            await cluster.dead_letters()

    passes(test)


def test_polls_of_the_sdk_do_not_prevent_skipping() -> None:
    async def test(cluster) -> None:
        async with cluster.client().live("app"):
            unreachable = cluster.client("n2")
            await unreachable.status()
            cluster.stop("n2")
            await cluster.advance("3h")

    passes(test, count=2)


def test_long_pause_is_skipped_and_recover_ends_it() -> None:
    async def test(cluster) -> None:
        cluster.pause("n1.host", "2d")
        await cluster.advance("2h")
        await cluster.recover()
        assert ["a"] == await retried(lambda: cluster.client().actor(Log, "log").add("a"))

    assert ["n1.host freezes for 172800 s", "n1.host continues"] == fault_lines(passes(test))


def test_skew_moves_the_clock_of_one_machine_until_recover() -> None:
    async def test(cluster) -> None:
        cluster.skew("n1", "-5m")
        assert pytest.approx(-300, abs=0.1) == await work(cluster) - time.time()
        await cluster.recover()
        assert pytest.approx(0, abs=0.1) == await work(cluster) - cluster.now.timestamp()

    passes(test, running(lambda ctx: time.time()))


def test_restart_with_another_system_is_a_release_that_outlasts_a_crash() -> None:
    async def test(cluster) -> None:
        assert "old" == await work(cluster)
        cluster.restart("n1.host", running(lambda ctx: "new"))
        await cluster.recover()
        assert "new" == await work(cluster)
        cluster.crash("n1")
        await cluster.recover()
        assert "new" == await work(cluster)

    lines = fault_lines(passes(test, running(lambda ctx: "old")))
    assert ["n1.host gets SIGTERM", "n1.host starts"] == lines[:2]


def test_stopped_node_stays_down_and_ends_its_hosts_lifespan() -> None:
    events = []

    async def lifespan(_):
        events.append("open")
        yield
        events.append("close")

    async def test(cluster) -> None:
        cluster.stop("n1")
        await cluster.advance("1m")
        assert ["open", "close"] == events
        with pytest.raises(NotConnected):
            await work(cluster)
        cluster.restart("n1")
        await cluster.recover()
        assert 1 == await work(cluster)

    application = running(lambda ctx: 1)
    application.lifespan = contextlib.asynccontextmanager(lifespan)
    passes(test, application)


def test_host_that_cannot_start_fails_the_run_with_its_error() -> None:
    application = running(lambda ctx: 1)
    application.lifespan = lambda _: 1 / 0

    error = play(work, [application], 0, count=1).error

    assert "n1.host has exited" in str(error)
    assert "ZeroDivisionError" in str(error)


def test_client_without_an_address_reaches_the_node_of_its_machine(monkeypatch) -> None:
    monkeypatch.delenv("CRDTMESH_ENDPOINT", raising=False)

    async def name_of_node() -> str:
        async with Client() as client:
            return (await client.status()).name

    async def test(cluster) -> None:
        assert "n2" == await cluster.run("program", name_of_node, on="n2")

    passes(test, count=2)


def test_program_gives_its_result_or_exception_and_none_if_it_is_ended() -> None:
    async def fail() -> None:
        raise KeyError("missing")

    async def test(cluster) -> None:
        assert 7 == await cluster.run("a", lambda: asyncio.sleep(60, 7), on="n1")
        with pytest.raises(KeyError):
            await cluster.run("b", fail, on="n1")
        for end in (cluster.crash, cluster.stop):
            result = cluster.run("c", lambda: asyncio.sleep(60, 7), on="n1")
            await asyncio.sleep(1)
            end("c")
            assert await result is None

    passes(test)


class Provider:
    def __init__(self) -> None:
        self.calls = []

    def note(self, text: str) -> None:
        self.calls.append(text)

    async def charge(self, text: str) -> None:
        await asyncio.sleep(5)
        if text == "declined":
            raise ConnectionError("no response")
        self.calls.append(text)


@pytest.mark.parametrize("ending", ["crash", "stop"])
def test_outside_request_arrives_although_its_caller_is_gone(ending: str) -> None:
    async def test(cluster) -> None:
        provider = cluster.outside(Provider())
        cluster.run("till", lambda: provider.charge("card"), on="n1")
        await asyncio.sleep(1)
        getattr(cluster, ending)("till")
        await asyncio.sleep(10)
        assert ["card"] == provider.calls

    assert "Provider.charge('card') -> None, but the caller is gone" in passes(test).story.text()


def test_outside_error_reaches_the_caller_and_the_story() -> None:
    async def test(cluster) -> None:
        charge = cluster.outside(Provider().charge, "bank")
        with pytest.raises(ConnectionError):
            await charge("declined")

    assert "bank('declined') raises ConnectionError: no response" in passes(test).story.text()


def test_finally_blocks_of_a_crashed_process_reach_neither_nodes_nor_the_outside() -> None:
    ended = []

    async def test(cluster) -> None:
        provider = cluster.outside(Provider())

        async def inner(log) -> None:
            try:
                await asyncio.sleep(60)
            finally:
                try:
                    await log.add("from the dead")
                finally:
                    ended.append("inner")
                    provider.note("from the dead")

        async def program() -> None:
            log = cluster.client().actor(Log, "log")
            await log.add("alive")
            try:
                await inner(log)
            finally:
                ended.append("outer")

        cluster.run("program", program, on="n1")
        await asyncio.sleep(1)
        cluster.crash("program")
        await asyncio.sleep(1)
        assert ["inner", "outer"] == ended
        assert [] == provider.calls
        assert ["alive", "last"] == await cluster.client().actor(Log, "log").add("last")

    passes(test)


@pytest.mark.parametrize("as_job", [False, True])
def test_fake_can_crash_the_host_that_calls_it(as_job: bool) -> None:
    fakes, attempts = [], []

    def charge(cluster) -> None:
        attempts.append(len(attempts))
        if len(attempts) == 1:
            cluster.crash("n1.host")

    async def test(cluster) -> None:
        fakes.append(cluster.outside(lambda: charge(cluster)))
        if as_job:
            await cluster.client().submit("app", "worker", "work")
        else:
            await cluster.client().send("app", "worker", "work", delay=0.1)
        await cluster.advance(1)
        await cluster.recover()
        await cluster.settle()
        assert [0, 1] == attempts

    passes(test, running(lambda ctx: fakes[0]()))


def test_settle_waits_for_retries_but_not_for_delayed_calls_timers_or_paused_work() -> None:
    application, runs = System("app"), []

    @application.actor("worker")
    class Worker:
        @action(retry=Retry(attempts=3, backoff="5s"))
        def fail(self, ctx: Context) -> None:
            runs.append("fail")
            raise ConnectionError

        @action
        def note(self, ctx: Context, text: str) -> None:
            runs.append(text)

        @timer(every="1s")
        def tick(self, ctx: Context) -> None:
            pass

    async def test(cluster) -> None:
        client = cluster.client()
        await client.send("app", "worker", "note", "delayed", delay=50)
        await client.submit("app", "worker", "fail")
        assert ["fail"] == [call.action for call in await cluster.dead_letters()]
        assert ["fail"] * 3 == runs
        await client.pause_calls("app", "worker")
        await client.submit("app", "worker", "note", "paused")
        await cluster.settle()
        assert "paused" not in runs

    passes(test, application)


def test_settle_names_the_handler_that_does_not_end(monkeypatch) -> None:
    monkeypatch.setattr(settling, "_SETTLE_S_MAX", 5)

    async def test(cluster) -> None:
        await cluster.client().submit("app", "worker", "work")
        with pytest.raises(NotSettled, match=r"worker\.work\(\)"):
            await cluster.settle()

    passes(test, running(lambda ctx: time.sleep(3_600)))


def test_wrong_arguments_are_refused_with_their_cause() -> None:
    async def test(cluster) -> None:
        for call, message in (
            (lambda: cluster.crash("n1.hots"), "did you mean 'n1.host'"),
            (lambda: cluster.client("n9"), "no node 'n9'"),
            (lambda: cluster.faults("partitions"), "did you mean 'partition'"),
            (lambda: cluster.partition("n1"), "some but not all"),
            (lambda: cluster.pause("n1", -1), "0 s or more"),
            (lambda: cluster.skew("n1.host", 5), "no node"),
            (lambda: cluster.restart("n1.host", Log), "expected a System"),
            (lambda: cluster.restart("n1.host", system, system), "same name"),
            (lambda: cluster.run("n1.host", lambda: asyncio.sleep(0), on="n1"), "another process"),
            (lambda: cluster.run("program", asyncio.sleep(0), on="n1"), "do not call it"),
        ):
            with pytest.raises((TypeError, ValueError), match=message):
                call()

    assert [] == fault_lines(passes(test))


def test_node_settings_apply_to_all_nodes() -> None:
    async def test(cluster) -> None:
        assert 3 == len((await cluster.client("n4").status()).majority.voters)

    passes(test, count=4, settings={"voters_max": 3})
