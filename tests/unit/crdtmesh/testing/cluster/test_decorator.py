"""The decorator `simulated`: its arguments, the faults of its seeds, and its reports."""

import asyncio
import inspect
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from crdtmesh.errors import ConfigError
from crdtmesh.testing import Counterexample, simulated
from crdtmesh.testing.cluster import faults
from crdtmesh.testing.cluster.story import FAULT, Line, Story, shown
from tests.unit.crdtmesh.testing.cluster.scenarios import Log, fault_lines, passes, retried, running, system, work

SEEN: list[str] = []


async def add_each_once(cluster) -> None:
    """Repeats calls whose outcome is unknown, which is a mistake."""
    log = cluster.client().actor(Log, "log")
    async with cluster.faults("disconnect"):
        for item in "abcdef":
            items = await retried(lambda item=item: log.add(item))
    assert list("abcdef") == items


@pytest.mark.slow
def test_failure_is_shrunk_to_a_story_that_its_seed_repeats(monkeypatch) -> None:
    monkeypatch.setenv("PYTHONHASHSEED", "7")
    with pytest.raises(Counterexample) as found:
        simulated(system, count=1)(add_each_once)()
    seed, story = found.value.seed, found.value.story
    with pytest.raises(Counterexample) as repeated:
        simulated(system, count=1, seeds=[seed])(add_each_once)()

    assert str(found.value) == str(repeated.value)
    assert f"pass seeds=[{seed}] to @simulated, with PYTHONHASHSEED=7" in str(found.value)
    assert 1 == story.count("loses its connections")
    assert "calls log.add, which raises ConnectionLost (outcome unknown)" in story
    assert isinstance(found.value.__cause__, AssertionError)


@pytest.mark.slow
def test_failure_that_does_not_repeat_names_the_global_that_changed() -> None:
    @simulated(running(lambda ctx: SEEN.append("x") or len(SEEN)), count=1)
    async def test(cluster) -> None:
        assert 2 != await work(cluster)

    SEEN.clear()
    with pytest.raises(Counterexample, match="second run of seed 1 passed") as found:
        test()

    assert "test_decorator.SEEN" in str(found.value)
    assert "worker.work() -> 3" in str(found.value)


@pytest.mark.slow
@pytest.mark.parametrize(("ending", "raised"), [(pytest.fail, Counterexample), (pytest.skip, pytest.skip.Exception)])
def test_outcomes_of_pytest_keep_their_meaning(ending, raised) -> None:
    @simulated(count=1)
    async def test(cluster) -> None:
        ending("because")

    with pytest.raises(raised, match="because"):
        test()


@pytest.mark.slow
def test_failed_task_that_nobody_awaits_fails_the_test() -> None:
    async def check() -> None:
        raise KeyError("forgotten")

    @simulated(count=1)
    async def test(cluster) -> None:
        asyncio.create_task(check())  # noqa: RUF006
        await asyncio.sleep(1)

    with pytest.raises(Counterexample, match="forgotten"):
        test()


@pytest.mark.slow
def test_refusal_is_an_assertion_error_that_names_the_place() -> None:
    @simulated(count=1)
    async def test_with_a_server(cluster) -> None:
        await asyncio.start_server(print, "127.0.0.1", 0)

    with pytest.raises(AssertionError, match=r"(?s)is not simulated.*test_with_a_server"):
        test_with_a_server()


@pytest.mark.slow
def test_idle_test_warns_that_no_handler_ran_and_no_fault_hit() -> None:
    @simulated(system, count=1, seeds=2)
    async def test(cluster) -> None:
        async with cluster.faults():
            await cluster.advance(1)

    with pytest.warns(UserWarning, match="in any seed") as caught:
        test()

    shown = [each for each in caught if each.category is not DeprecationWarning]  # mypyc's, about `throw()`
    assert ["no handler", "no fault h"] == [str(each.message)[:10] for each in shown]


@pytest.mark.long
@pytest.mark.slow
def test_seeds_keep_most_clocks_right_and_interrupt_a_majority_only_briefly() -> None:
    async def test(cluster) -> None:
        client = cluster.client()
        async with cluster.faults(*kinds):
            for number in range(8):
                await retried(lambda number=number: client.actor(Log, "log").add(str(number)))

    kinds = ["skew"]
    runs = [passes(test, count=3, seed=seed) for seed in range(3)]
    assert 1 == max(len({line.split()[3] for line in fault_lines(run)}) for run in runs)

    kinds = ["crash"]
    lines = [line for seed in range(3) for line in passes(test, seed=seed).story.lines]
    crashes = [line.at_ns for line in lines if line.text.startswith("n1 crashes")]
    starts = [line.at_ns for line in lines if line.text == "n1 starts"]
    assert crashes
    assert all(start - crash <= 500_000_000 for crash, start in zip(crashes, starts, strict=True))


@pytest.mark.slow
def test_seeds_do_not_crash_a_job_so_often_that_it_becomes_a_dead_letter(monkeypatch) -> None:
    monkeypatch.setattr(faults, "_RATES", (1_000.0,))
    monkeypatch.setattr(faults, "_DECAY", 0.0)  # every moment has a fault

    async def test(cluster) -> None:
        async with cluster.faults("crash_host"):
            await (await cluster.client().submit("app", "worker", "work")).result()

    run = passes(test, running(lambda ctx: time.sleep(1)))

    assert "attempt 3 -> None" in run.story.text()


@pytest.mark.slow
class TestInAClass:
    @pytest.mark.parametrize("item", ["a"])
    @simulated(system, count=1, seeds=1)
    async def test_fixtures_and_parameters_are_passed_on(self, cluster, tmp_path: Path, item: str) -> None:
        assert tmp_path.is_dir()
        assert [item] == await cluster.client().actor(Log, "log").add(item)


PROGRAM = """
from benchmarks.mistakes import lock_without_fencing, lost_stock
from crdtmesh.testing.cluster.runs import play

for make in (lock_without_fencing, lost_stock):
    systems, test = make(is_cured=True)
    print(play(test, systems, 1).digest)
"""


@pytest.mark.long
@pytest.mark.slow
def test_story_and_disks_do_not_depend_on_the_process_or_its_hash_seed() -> None:
    first, second = (
        subprocess.check_output(
            [sys.executable, "-c", PROGRAM], env={**os.environ, "PYTHONHASHSEED": value}, cwd=Path(__file__).parents[5]
        )
        for value in ("1", "2")
    )

    assert first == second


def test_result_is_a_synchronous_test_without_the_cluster() -> None:
    async def scenario(cluster, tmp_path) -> None: ...

    test = simulated(system)(scenario)

    assert not inspect.iscoroutinefunction(inspect.unwrap(test))
    assert ["tmp_path"] == list(inspect.signature(test).parameters)


@pytest.mark.parametrize(
    ("make", "error", "message"),
    [
        (lambda: simulated(add_each_once), TypeError, r"as in @simulated\(system\)"),
        (lambda: simulated(system)(lambda cluster: None), TypeError, "async def"),
        (lambda: simulated(system, count=0), ValueError, "count: expected 1 to"),
        (lambda: simulated(system, seeds=0), ValueError, "seeds: expected"),
        (lambda: simulated(system, seeds="17"), ValueError, "seeds: expected"),
        (lambda: simulated(system, seed=17), TypeError, r"seeds=\[17\]"),
        (lambda: simulated(system, voter_max=3), ConfigError, "voters_max"),
        (lambda: simulated(system, data_dir="data"), ConfigError, "data_dir is not simulated"),
    ],
)
def test_wrong_use_is_refused_when_the_test_is_defined(make, error, message: str) -> None:
    with pytest.raises(error, match=message):
        make()


async def test_simulation_is_refused_inside_a_running_event_loop() -> None:
    with pytest.raises(RuntimeError, match="synchronous code"):
        simulated(system)(add_each_once)()


def test_excerpt_of_a_long_story_has_each_fault_and_the_end() -> None:
    story = Story()
    story.lines = [Line(number, FAULT if number == 100 else "n1.host", f"<{number}>") for number in range(300)]

    excerpt = story.excerpt()

    assert [*range(94, 111), *range(290, 300)] == [number for number in range(300) if f"<{number}>" in excerpt]
    assert excerpt.startswith("... 94 lines ...")


def test_values_are_shown_without_addresses_and_with_sets_in_order() -> None:
    assert "<object object>, names={'a', 'b', 'c'}" == shown(object(), names={"c", "a", "b"})
