"""Data that a store has returned survives a power cut. Uses real SQLite on a disk that keeps only synced data."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from crdtmesh.persistence.base import LogRecord
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.testing.cluster.world.store_image import records_of

PROGRAM = """
import os, pathlib, queue, signal, sys
from crdtmesh.persistence.base import LogRecord
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore

folder, disk, *steps = sys.argv[1:]
done = queue.Queue()
options = SqliteOptions(directory=pathlib.Path(folder), node="a", cluster="c", awaits_disk="retried" in steps)
store = SqliteStore(options, lambda seq, error: done.put(error))
store.open()
print(*(record.data.decode() for record in store.load()), flush=True)
for seq, step in enumerate(steps, 1):
    if step == "fail":
        pathlib.Path(disk, step).touch()
        continue
    store.write(seq, [LogRecord(step.encode())])
    print("failed" if done.get() else "done", flush=True)
if "fail" not in steps:
    pathlib.Path(disk, "kill").touch()
    store.write(len(steps) + 1, [LogRecord(b"never synced")])
    done.get()
os.kill(os.getpid(), signal.SIGKILL)
"""


@dataclass
class Machine:
    """A folder whose disk loses unsynced data."""

    library: Path
    folder: Path
    disk: Path

    def run(self, *steps: str) -> list[str]:
        """Runs a store that writes these rows and is killed while syncing one more. Returns its rows, then the
        outcomes.

        With a step `fail`, the following sync fails, and the store is killed after the last step.
        """
        environment = {"LD_PRELOAD": str(self.library), "DISK": str(self.disk), "WATCHED": str(self.folder)}
        ran = subprocess.run(
            [sys.executable, "-c", PROGRAM, self.folder, self.disk, *steps],
            env={**os.environ, **environment},
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert -signal.SIGKILL == ran.returncode, ran.stderr
        return ran.stdout.splitlines()

    def cut_power(self) -> str:
        """Simulates a power cut, and returns what the store then holds."""
        shutil.rmtree(self.folder)
        self.folder.mkdir()
        for line in (self.disk / "names").read_text().splitlines():
            inode, _, name = line.partition(" ")
            data = self.disk / f"{inode}.data"
            (self.folder / name).write_bytes(data.read_bytes() if data.exists() else b"")
        store = SqliteStore(SqliteOptions(directory=self.folder, node="a", cluster="c"), lambda seq, error: None)
        store.open()
        found = " ".join(record.data.decode() for record in records_of(store.load()) if isinstance(record, LogRecord))
        store.close()
        return found


@pytest.fixture(scope="module")
def library(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if shutil.which("cc") is None:
        pytest.skip("no C compiler is here")
    built = tmp_path_factory.mktemp("library") / "forgetful.so"
    source = Path(__file__).with_name("forgetful_disk.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", built, source, "-ldl"], check=True)
    return built


@pytest.fixture
def machine(library: Path, tmp_path: Path) -> Machine:
    (tmp_path / "disk").mkdir()
    (tmp_path / "store").mkdir()
    return Machine(library, tmp_path / "store", tmp_path / "disk")


@pytest.mark.slow
def test_what_was_acknowledged_survives_and_what_was_not_synced_does_not(machine: Machine) -> None:
    assert ["", "done", "done"] == machine.run("milk", "eggs")
    assert "milk eggs" == machine.cut_power()


@pytest.mark.slow
def test_what_a_store_shows_after_a_kill_in_a_sync_is_on_disk(machine: Machine) -> None:
    machine.run("milk")
    (shown, *_) = machine.run()
    assert "milk never synced" == shown, "the unsynced row is read from the page cache"
    assert shown == machine.cut_power()


@pytest.mark.slow
def test_commit_that_is_repeated_after_a_failed_sync_is_on_disk_once(machine: Machine) -> None:
    assert ["", "done", "done", "done"] == machine.run("milk", "fail", "retried", "tea")
    assert "milk retried tea" == machine.cut_power()


@pytest.mark.slow
def test_what_a_store_shows_after_a_failed_sync_is_on_disk(machine: Machine) -> None:
    assert ["", "done", "failed", "failed"] == machine.run("milk", "fail", "eggs", "tea")
    (shown, *_) = machine.run()
    assert "milk eggs" == shown, "the row whose sync failed is read from the page cache"
    assert shown == machine.cut_power()
