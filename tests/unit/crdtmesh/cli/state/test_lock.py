"""A command that runs under a lock ends when the lock does."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

# Runs in its own process, which adopts orphans. It resets SIGHUP, because the tests may run under `nohup`.
RUN = (
    "import asyncio, signal, sys; from crdtmesh.cli.state import lock; signal.signal(signal.SIGHUP, signal.SIG_DFL); "
    "sys.exit(asyncio.run(lock._run(('sh', '-c', sys.argv[1]), 7)))"
)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "told", "code"),
    [
        ("sleep 1000 & echo $!; wait", signal.SIGHUP, 128 + signal.SIGTERM),
        ("sleep 1000 & echo $!; wait", signal.SIGTERM, 128 + signal.SIGTERM),
        ("sleep 1000 & echo $!; exit 3", None, 3),
        ("env -i setsid sleep 1000 & echo $!; sleep 0.1", None, 0),  # a daemon, which only a subreaper finds
    ],
)
def test_no_child_of_the_command_is_left(script: str, told: signal.Signals | None, code: int) -> None:
    with subprocess.Popen([sys.executable, "-c", RUN, script], stdout=subprocess.PIPE) as running:
        assert running.stdout is not None
        child = int(running.stdout.readline())
        if told is not None:
            running.send_signal(told)

    assert code == running.returncode
    with pytest.raises(ProcessLookupError):
        os.kill(child, 0)


@pytest.mark.slow
def test_children_of_the_program_that_runs_the_command_are_left_alone() -> None:
    program = f"import subprocess; own = subprocess.Popen(['cat'], stdin=-1); {RUN}"
    program = program.replace("sys.exit(asyncio", "code = (asyncio") + "; sys.exit(code + (own.poll() is not None))"
    with subprocess.Popen([sys.executable, "-c", program, "exit 3"]) as running:
        pass

    assert 3 == running.returncode
