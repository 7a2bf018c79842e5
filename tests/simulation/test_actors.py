"""Simulations of opaque actors, with fixed seeds and without faults."""

from dataclasses import replace

import pytest

from crdtmesh.runtime.durable.schedules.cron_schedules import CronSchedules
from simulations.actors import workload
from simulations.actors.history import ActorHistory
from simulations.actors.plan import with_actors
from simulations.blackbox.promises import chosen
from simulations.planted.actors import mesh_is_split
from simulations.planted.mutations import run_focused
from simulations.runs.plan import ActorPlan, BlackBoxPlan, FlowPlan, JobPlan, MessagePlan, RunPlan, TaskPlan
from simulations.runs.run import RunOptions, execute, simulate

SECONDS = 20.0


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [1, 3, 4, *(pytest.param(seed, marks=pytest.mark.long) for seed in (2, 5))])
def test_actor_guarantees_hold(seed: int) -> None:
    result = simulate(seed, RunOptions(seconds=SECONDS, actors=True))
    assert [] == result.failures


@pytest.mark.long
@pytest.mark.parametrize("seed", [7, 34, 52])
def test_timers_of_instances_keep_firing_under_faults(seed: int) -> None:
    """Only a successful call creates an instance, so these seeds have plans in which many calls succeed."""
    result = simulate(seed, RunOptions(actors=True, size="small"))
    assert [] == result.failures
    assert result.reports["actor.beats"] > 0


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 2])
def test_without_any_fault_each_delayed_call_is_made_once(seed: int) -> None:
    plan = with_actors(RunPlan(seed=seed, nodes=4, faulty_ns=20_000_000_000), ActorPlan(later=0.5))
    assert plan.is_fault_free
    result = execute(plan)
    assert [] == result.failures
    assert 0 == result.reports["actor.made_twice"]


@pytest.mark.long
def test_every_schedule_occurrence_runs_without_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    """This also holds if another node was promised a higher ballot and never writes under it."""
    history = ActorHistory()
    monkeypatch.setattr(workload, "ActorHistory", lambda: history)
    plan = with_actors(RunPlan(seed=1, nodes=4, faulty_ns=20_000_000_000), ActorPlan(outbox_share=0.5))
    assert [] == execute(plan).failures
    claimed_s = sorted(due_s for _, due_s in history.ticks)
    assert len(claimed_s) >= 18  # depends on when the schedule is stored, and when the run has settled
    assert list(range(claimed_s[0], claimed_s[-1] + 1, 2)) == claimed_s


def test_claims_are_recorded_if_methods_of_cores_cannot_be_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    """Compiled cores behave this way. A run waits for the claimed occurrences, so it would end earlier without them."""

    def set_unless_method(self: CronSchedules, name: str, value: object) -> None:
        if name in vars(CronSchedules):
            raise AttributeError(f"{name} is read-only")
        object.__setattr__(self, name, value)

    monkeypatch.setattr(CronSchedules, "__setattr__", set_unless_method)
    plan = with_actors(RunPlan(seed=1, nodes=1, faulty_ns=4_000_000_000), ActorPlan(outbox_share=0.5, clients=1))
    assert execute(plan).reports["actor.ticks"] > 0


@pytest.mark.long
def test_all_workloads_run_together_without_faults() -> None:
    # Drawn plans combine only some of them, so a clash of actor names or of recorded events could go unnoticed.
    plan = with_actors(RunPlan(seed=1, nodes=3, faulty_ns=6_000_000_000), ActorPlan(outbox_share=0.5, follows=True))
    messages = MessagePlan(parts=("listeners", "outbox", "schedules", "subscriptions"))
    blackbox = BlackBoxPlan(promises=chosen(""), clients=1)
    plan = replace(plan, tasks=TaskPlan(), flows=FlowPlan(), jobs=JobPlan(), messages=messages, blackbox=blackbox)
    assert [] == execute(plan).failures


@pytest.mark.long
def test_call_refused_after_an_earlier_call_of_its_activation_gets_the_true_outcome() -> None:
    assert [] == run_focused(3, mesh_is_split).failures
