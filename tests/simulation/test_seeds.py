"""With fixed seeds, all guarantees hold, and a seed gives the same run in every process."""

import json
import os
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import replace

import pytest

from crdtmesh.sdk.transport.connection import Backoff
from simulations.runs.plan import RunPlan
from simulations.runs.run import RunOptions, execute, plan_of, simulate
from simulations.world.trace import Note

SECONDS = 25.0


def seeds(*, quick: Sequence[int], slow: Sequence[int], long: Sequence[int] = ()) -> list[object]:
    return [
        *quick,
        *(pytest.param(seed, marks=pytest.mark.slow) for seed in slow),
        *(pytest.param(seed, marks=pytest.mark.long) for seed in long),
    ]


@pytest.mark.parametrize("seed", seeds(quick=(3,), slow=(1, 4, 6), long=(2, 5)))
def test_guarantees_hold_for_fixed_seeds(seed: int) -> None:
    result = simulate(seed, RunOptions(seconds=SECONDS))
    assert [] == result.failures
    assert result.converged_ns is not None
    assert result.outcomes["ok"] > 0


@pytest.mark.parametrize("seed", seeds(quick=(1,), slow=(2, 3, 4)))
def test_run_without_any_fault_has_nothing_to_report(seed: int) -> None:
    drawn = plan_of(seed, RunOptions(seconds=SECONDS))
    plan = RunPlan(seed=seed, nodes=4, faulty_ns=drawn.faulty_ns, workload=replace(drawn.workload, overload_clients=0))
    assert plan.is_fault_free
    assert [] == execute(plan).failures


@pytest.mark.long
def test_large_mesh_keeps_its_promises() -> None:
    assert [] == simulate(1, RunOptions(seconds=10, nodes=12)).failures


@pytest.mark.long
@pytest.mark.slow
def test_guarantees_hold_with_offloaded_work() -> None:
    """The size threshold is lowered, so that all work that can be offloaded is, including actor turns."""
    plan = plan_of(12, RunOptions(seconds=SECONDS))
    assert [] == execute(replace(plan, replication=replace(plan.replication, offload_bytes_min=40))).failures


def run_command(arguments: Sequence[str], *, hash_seed: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "simulations", "run", *arguments],
        env={**os.environ, "PYTHONHASHSEED": hash_seed},
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )


@pytest.mark.long
@pytest.mark.slow
def test_same_seeds_are_the_same_runs_under_other_hash_seeds_and_process_counts() -> None:
    arguments = ["--seeds", "5:6", "--seconds", "10", "--json"]
    one = run_command([*arguments, "--jobs", "1"], hash_seed="1")
    two = run_command([*arguments, "--jobs", "2"], hash_seed="2")
    assert (0, 0) == (one.returncode, two.returncode), one.stderr + two.stderr
    assert json.loads(one.stdout) == json.loads(two.stdout)


@pytest.mark.slow
def test_backoff_of_the_sdk_is_the_same_in_each_run_of_a_seed() -> None:
    delays = []

    def observe(note) -> None:
        if note.kind == "heal":
            delays.append(Backoff().next_s())

    for _ in range(2):
        simulate(3, RunOptions(seconds=2), observer=observe)
    first, second = delays
    assert first == second


@pytest.mark.slow
def test_other_seeds_are_other_runs() -> None:
    options = RunOptions(seconds=5)
    assert simulate(3, options).trace_hash != simulate(4, options).trace_hash


@pytest.mark.long
@pytest.mark.slow
def test_observer_sees_what_happens_and_changes_nothing() -> None:
    notes: list[Note] = []
    result = simulate(4, RunOptions(seconds=10), observer=notes.append)
    assert {"call", "reply", "datagram", "payload", "persist", "stored", "start"} <= {note.kind for note in notes}
    assert [note.time_ns for note in notes] == sorted(note.time_ns for note in notes)
    assert simulate(4, RunOptions(seconds=10)).trace_hash == result.trace_hash


def test_plan_shows_the_drawn_parameters() -> None:
    text = plan_of(5).describe()
    assert text.startswith("seed 5: ")
    assert "workload: clients=" in text
