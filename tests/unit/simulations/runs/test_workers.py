"""Many seeds over several processes."""

import signal
import subprocess
import sys
from collections.abc import Collection
from concurrent import futures
from typing import Any

import pytest

from simulations.runs import workers
from simulations.runs.run import RunOptions
from simulations.runs.workers import run_seeds

SHORT = RunOptions(seconds=0.2, nodes=2)


@pytest.mark.long
@pytest.mark.slow
def test_runs_in_progress_at_an_interrupt_end_and_count(monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupted(running: Collection[futures.Future[Any]], **_: Any) -> Any:
        assert 2 == len(running)
        raise KeyboardInterrupt

    monkeypatch.setattr(workers, "wait", interrupted)
    runs = run_seeds(range(1, 100), SHORT, jobs=2)
    assert {1, 2} == {next(runs).seed, next(runs).seed}
    with pytest.raises(KeyboardInterrupt):
        next(runs)


@pytest.mark.long
@pytest.mark.slow
def test_no_run_starts_after_a_refusal() -> None:
    answers = iter([True, True, False])
    runs = run_seeds(range(1, 100), SHORT, jobs=1, may_begin=lambda: next(answers))
    assert [1, 2] == [result.seed for result in runs]


@pytest.mark.slow
def test_workers_exit_if_their_parent_is_killed() -> None:
    program = (
        "import os, signal\n"
        "from simulations.runs.run import RunOptions\n"
        "from simulations.runs.workers import run_seeds\n"
        "runs = run_seeds(range(1, 100), RunOptions(seconds=1), jobs=2)\n"
        "next(runs)\n"
        "os.kill(os.getpid(), signal.SIGKILL)\n"
    )
    # The workers inherit the pipes, so the output ends only when they have exited.
    killed = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=120, check=False)
    assert -signal.SIGKILL == killed.returncode
