import errno
import fcntl
import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from crdtmesh.persistence.directory_lock import LOCK_NAME, PATIENCE_S, lock
from crdtmesh.persistence.errors import StoreInUse


@pytest.mark.slow
def test_a_directory_stays_taken_when_its_lock_file_was_removed(tmp_path: Path) -> None:
    held = lock(tmp_path)
    (tmp_path / LOCK_NAME).unlink()
    with pytest.raises(StoreInUse, match="in use by another process"):
        lock(tmp_path)
    held.release()
    lock(tmp_path).release()


def test_a_node_of_an_earlier_version_is_kept_out_by_the_file(tmp_path: Path) -> None:
    held = lock(tmp_path)
    descriptor = os.open(tmp_path / LOCK_NAME, os.O_RDWR)
    with pytest.raises(BlockingIOError):
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    os.close(descriptor)
    held.release()


def test_a_cleaner_that_looks_through_the_directory_delays_a_start_and_does_not_prevent_it(tmp_path: Path) -> None:
    descriptor = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    cleaner = threading.Timer(0.1, os.close, (descriptor,))
    cleaner.start()
    lock(tmp_path).release()
    cleaner.join()


def test_brief_inspection_of_a_directory_does_not_prevent_a_start(tmp_path: Path) -> None:
    looking = lock(tmp_path)
    done = threading.Timer(0.1, looking.release)
    done.start()
    lock(tmp_path, patience_s=PATIENCE_S).release()
    done.join()


def no_locks(*_: object) -> None:
    raise OSError(errno.ENOLCK, "No locks available")


@pytest.mark.slow
def test_file_system_without_flock_keeps_another_process_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fcntl, "flock", no_locks)
    program = "import fcntl, sys; file = open(sys.argv[1], 'w'); fcntl.lockf(file, fcntl.LOCK_EX); print(); input()"
    command = [sys.executable, "-u", "-c", program, tmp_path / LOCK_NAME]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        other.stdout.readline()
        with pytest.raises(StoreInUse):
            lock(tmp_path)
        other.communicate(b"\n")
    lock(tmp_path).release()


def test_file_system_without_any_locks_is_not_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fcntl, "flock", no_locks)
    monkeypatch.setattr(fcntl, "lockf", no_locks)
    lock(tmp_path).release()
    assert (tmp_path / LOCK_NAME).exists()
