"""Processes of a benchmark: servers that run throughout, and a new client for every sample.

Every process leads its own session, so that its descendants can be killed with it. `Children` always stops them all,
also after Ctrl-C.
"""

from __future__ import annotations

import contextlib
import json
import os
import queue
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import IO, Any, Final, NamedTuple, Self

import psutil  # type: ignore[import-untyped]

from benchmarks.load import Job
from benchmarks.measures import Sample

ROOT: Final = Path(__file__).resolve().parent.parent

READY_TIMEOUT_S: Final = 30.0
# A client's extra time beyond the measurement, for imports, connecting and the final checks.
CLIENT_GRACE_S: Final = 60.0
STOP_TIMEOUT_S: Final = 10.0


class ChildFailed(Exception):
    """A benchmark process exited or timed out, so the benchmark has no result."""


class Machine(NamedTuple):
    """Where a server runs: its address, and the command that enters its network namespace."""

    host: str
    prefix: tuple[str, ...] = ()


LOCAL: Final = Machine("127.0.0.1")


@dataclass(frozen=True, slots=True)
class Server:
    """A serving process.

    Attributes:
        process: the child.
        ready: the fields of its ready line: addresses under their names.
    """

    process: subprocess.Popen[str]
    ready: dict[str, Any]

    @property
    def pid(self) -> int:
        """Its process id."""
        return self.process.pid

    @property
    def address(self) -> str:
        """The address that a baseline's server listens on."""
        return str(self.ready["address"])


class Children:
    """Owns a run's child processes and scratch folder, and removes both when the `with` block ends.

    Args:
        scratch_parent: where the scratch folder is made; must be on a real disk, because durable writes go there.
    """

    def __init__(self, scratch_parent: Path) -> None:
        self._running: list[subprocess.Popen[str]] = []
        self._scratch = Path(tempfile.mkdtemp(prefix="crdtmesh-bench-", dir=scratch_parent))
        self._folders = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop_all()
        shutil.rmtree(self._scratch, ignore_errors=True)

    def folder(self, name: str) -> Path:
        """A fresh empty folder on disk."""
        self._folders += 1
        path = self._scratch / f"{self._folders}-{name}"
        path.mkdir()
        return path

    def server(
        self,
        name: str,
        command: Sequence[str],
        *,
        timeout_s: float = READY_TIMEOUT_S,
        machine: Machine = LOCAL,
        python: str = sys.executable,
    ) -> Server:
        """Starts `python -m COMMAND` and waits for its ready line.

        Raises:
            ChildFailed: the server exited or was not ready in time. The message ends with its last log lines.
        """
        log = self.folder(name) / "log"
        with log.open("w") as errors:
            process = self._start(command, python, stderr=errors, machine=machine)
        lines: queue.Queue[str | None] = queue.Queue()
        threading.Thread(target=_read, args=(process.stdout, lines), daemon=True).start()
        deadline_s = time.monotonic() + timeout_s
        while True:
            try:
                line = lines.get(timeout=max(0.0, deadline_s - time.monotonic()))
            except queue.Empty:
                raise ChildFailed(f"{name}: not ready within {timeout_s:.0f} s\n{_tail(log)}") from None
            if line is None:
                raise ChildFailed(f"{name}: ended with status {process.wait()} before it was ready\n{_tail(log)}")
            with contextlib.suppress(json.JSONDecodeError):
                fields = json.loads(line)
                if isinstance(fields, dict) and fields.get("event") == "ready":
                    return Server(process, fields)

    def client(self, command: Sequence[str], job: Job, python: str = sys.executable) -> Sample:
        """Runs one client to its end.

        Raises:
            ChildFailed: the client failed or timed out. Its error output is on standard error.
        """
        process = self._start([*command, job.to_json()], python, stderr=None)
        try:
            out, _ = process.communicate(timeout=job.seconds + CLIENT_GRACE_S)
        except subprocess.TimeoutExpired:
            raise ChildFailed(f"{' '.join(command)}: no result in time") from None
        finally:
            self._stop(process)
        if process.returncode != 0:
            raise ChildFailed(f"{' '.join(command)}: ended with status {process.returncode}")
        return Sample.from_json(out.strip().splitlines()[-1])

    def stop_all(self) -> None:
        """Stops all processes, clients first. Sends SIGTERM so that a node can drain, and then SIGKILL."""
        for process in reversed(self._running):
            if process.poll() is None:
                process.terminate()
        for process in list(self._running):
            self._stop(process)

    def _start(
        self, command: Sequence[str], python: str, *, stderr: IO[str] | None, machine: Machine = LOCAL
    ) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [*machine.prefix, python, "-m", *command],
            cwd=ROOT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=stderr,
            text=True,
            start_new_session=True,
        )
        self._running.append(process)
        return process

    def _stop(self, process: subprocess.Popen[str]) -> None:
        if process.poll() is None:
            process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(timeout=STOP_TIMEOUT_S)
        # Kill the whole process group, to catch grandchildren that outlived the child.
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        self._running.remove(process)


def place(pids: Sequence[int], cpus: Sequence[int]) -> None:
    """Pins running processes, their children and all their threads to the given CPUs."""
    for pid in pids:
        process = psutil.Process(pid)
        for each in (process, *process.children(recursive=True)):
            for thread in each.threads():
                # A thread may exit meanwhile. New threads inherit their creator's affinity.
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setaffinity(thread.id, cpus)


def filesystem_of(path: Path) -> str:
    """Returns the type of the file system that holds `path`, such as `ext4`, or `unknown`."""
    mounts = [part for part in psutil.disk_partitions(all=True) if path.resolve().is_relative_to(part.mountpoint)]
    return str(max(mounts, key=lambda part: len(part.mountpoint)).fstype) if mounts else "unknown"


def _read(stream: IO[str] | None, lines: queue.Queue[str | None]) -> None:
    assert stream is not None
    with stream:
        for line in stream:
            lines.put(line)
    lines.put(None)


def _tail(log: Path) -> str:
    return "\n".join(log.read_text(errors="replace").splitlines()[-20:])
