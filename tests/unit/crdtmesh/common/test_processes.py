"""Finding and ending the descendants of a process."""

import contextlib
import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from crdtmesh.common import processes
from crdtmesh.common.operating_system import resident_bytes, wait_for_exit
from tests.waits import HANG_S

pytestmark = pytest.mark.slow


@pytest.fixture
def start():
    """Starts processes that run until their input ends."""
    with contextlib.ExitStack() as stack:

        def started(command=("cat",), **options):
            return stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, **options))

        yield started


@pytest.mark.skipif(sys.platform != "linux", reason="patches psutil's module for Linux")
@pytest.mark.parametrize("step_s", [-3_600, 3_600])
def test_descendants_are_found_after_the_clock_was_set(start, monkeypatch, step_s):
    marker = processes.new_marker("TEST")
    descendants = processes.Descendants(start().pid, marker)
    added, marked, _unrelated = start(), start(env={**os.environ, marker: "1"}), start()
    descendants.add(added.pid)
    before = psutil.Process(added.pid).create_time()

    # The kernel reports start times relative to the boot, whose time moves with the clock.
    boot_time = psutil.boot_time()
    monkeypatch.setattr(psutil._pslinux, "boot_time", lambda: boot_time + step_s)

    assert pytest.approx(step_s, abs=2) == psutil.Process(added.pid).create_time() - before
    assert {added.pid, marked.pid} == set(descendants.find())


def test_guard_ends_descendants_if_psutil_is_on_a_relative_path(start):
    marker, packages = processes.new_marker("TEST"), Path(psutil.__file__).parents[1]
    python, *arguments = processes.guard_command(marker, grace_s=HANG_S)
    guard = start([python, "-S", *arguments], cwd=packages.parent, env={**os.environ, "PYTHONPATH": packages.name})
    marked = start(env={**os.environ, marker: "1"})
    guard.stdin.close()

    assert 0 == guard.wait(HANG_S)
    assert marked.poll() is not None


def test_wait_ends_for_a_process_that_its_parent_does_not_reap(start):
    parent = start(["sh", "-c", "sleep 0.1 & echo $!; exec cat"], stdout=subprocess.PIPE)
    pid = int(parent.stdout.readline())
    wait_for_exit(pid)

    assert psutil.STATUS_ZOMBIE == psutil.Process(pid).status()


def test_memory_is_unknown_without_a_free_descriptor(monkeypatch):
    def refuse(_):
        raise OSError(24, "Too many open files")

    monkeypatch.setattr(psutil.Process, "memory_info", refuse)

    assert 0 == resident_bytes()
