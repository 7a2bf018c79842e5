"""Small plans, and the ranges of fresh seeds that use them."""

import pytest
from click.testing import CliRunner

from simulations.runs import fresh
from simulations.runs.record import RECORD
from simulations.runs.rerun import replay_command
from simulations.runs.run import RunOptions, RunResult, plan_of
from simulations.runs.small_plans import FULL_EVERY

MIXED = RunOptions(actors=True, size="mixed")
PARTS = ("state", "blackbox", "flows", "messages", "jobs", "actors", "tasks")


def test_short_range_covers_each_workload_by_itself():
    plans = [plan_of(seed, MIXED) for seed in range(1, 30)]

    workloads = {tuple(part for part in PARTS if getattr(plan, part)) for plan in plans}

    assert {(), *((part,) for part in PARTS)} == workloads


@pytest.mark.slow
def test_range_of_a_few_minutes_has_old_disks_non_voters_and_nights():
    plans = [plan_of(seed, MIXED) for seed in range(fresh.FIRST_SEED, fresh.FIRST_SEED + 200)]

    assert 5 <= sum(bool(plan.old_disk) for plan in plans)
    assert 10 <= sum(bool(plan.non_voters) for plan in plans)
    assert 10 <= sum(bool(plan.messages and plan.messages.nights) for plan in plans)


@pytest.mark.slow
def test_plans_with_voters_max_have_stocktaking_joins_and_old_disks():
    plans = [plan_of(seed, MIXED) for seed in range(fresh.FIRST_SEED, fresh.FIRST_SEED + 600)]
    limited = [plan for plan in plans if plan.voters_max]

    assert any(plan.messages and plan.messages.has_stocktaking for plan in limited)
    assert any("join" in plan.episodes for plan in limited)
    assert any(plan.old_disk for plan in limited)
    assert {"", "guest", "stop", "suspend"} == {plan.sleep for plan in plans}


def test_mixed_range_includes_full_plans_and_can_be_replayed():
    assert plan_of(FULL_EVERY, RunOptions(actors=True)) == plan_of(FULL_EVERY, MIXED)
    assert "--actors --size mixed" in replay_command(1, MIXED)


def test_fresh_seeds_continue_after_the_last_range(monkeypatch, tmp_path):
    def run_three(seeds, *_, **__):
        return (RunResult(seed=seed, failures=["broken"] * (seed == 200_005)) for seed in seeds[:3])

    (tmp_path / RECORD).parent.mkdir(parents=True)
    (tmp_path / RECORD).write_text("[]")
    (tmp_path / "README.md").touch()
    monkeypatch.setattr(fresh, "ROOT", tmp_path)
    monkeypatch.setattr(fresh, "run_seeds", run_three)

    first, second = (CliRunner().invoke(fresh.fresh_command, ["--budget", "1"]) for _ in range(2))

    assert "seeds 200001:200003, 0 failed" in first.output
    assert 0 == first.exit_code
    assert "seeds 200004:200006, 1 failed" in second.output
    assert 1 == second.exit_code
