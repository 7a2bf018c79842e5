"""Runs the test matrix in its own network, mount and PID namespaces, so that it leaves nothing behind.

However the matrix process ends, the kernel then kills all nodes and removes the networks, devices and disks. If
namespaces are not allowed, the matrix runs without them and does its own cleanup.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from typing import Final

from tests.hosts.kernel import new_network, open_tap
from tests.hosts.wire import Means

ENCLOSED: Final = "TESTS_HOSTS_ENCLOSED"
"""Set in the enclosure."""

_OWN: Final = ("--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
_WAYS: Final = (("unshare", *_OWN), ("unshare", "--user", "--map-root-user", *_OWN))
"""As root; as somebody else, where the kernel gives a user name spaces of their own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Grounds:
    """The capabilities of this machine.

    Attributes:
        means: how hosts are isolated.
        has_disks: whether small file systems can be mounted.
        has_trace: whether a node's system calls can be made to fail.
        notes: the missing capabilities and their fallbacks.
    """

    means: Means
    has_disks: bool
    has_trace: bool
    notes: tuple[str, ...]


def enclose(arguments: list[str], *, module: str = "tests.hosts") -> None:
    """Re-executes this program in new namespaces. Returns if that is not possible or has already happened."""
    if ENCLOSED in os.environ:
        return
    for way in _WAYS:
        if shutil.which(way[0]) and _succeeds(*way, "true"):
            environment = {**os.environ, ENCLOSED: "1"}
            command = (*way, sys.executable, "-m", module, *arguments)
            sys.stdout.flush()
            os.execvpe(command[0], command, environment)


def survey(wanted: Means | None) -> Grounds:
    """Probes the capabilities of this machine. `wanted` forces an isolation method; None prefers namespaces."""
    is_enclosed = ENCLOSED in os.environ
    notes = []
    if not is_enclosed:
        notes.append("no mount, network and process tables of its own: hosts run in the open")
    has_disks = is_enclosed and _can_mount()
    if not has_disks:
        notes.append("no small file systems can be mounted: disks are full by RLIMIT_FSIZE 0")
    means: Means = wanted or "namespaces"
    if wanted is None and (problem := _problem_with_namespaces()):
        means = "proxies"
        notes.append(f"no network namespaces with TAP devices ({problem}): proxies on loopback, --join instead of mDNS")
    has_trace = _can_trace()
    if not has_trace:
        notes.append("strace is not here or may not attach: the cells `syncerror` are left out")
    return Grounds(means=means, has_disks=has_disks, has_trace=has_trace, notes=tuple(notes))


def _problem_with_namespaces() -> str:
    if not shutil.which("nsenter"):
        return "no nsenter"
    try:
        with new_network() as namespace:
            try:
                os.close(open_tap("probe"))
            finally:
                os.close(namespace)
    except OSError as error:
        return str(error)
    return ""


def _can_mount() -> bool:
    """Only mounts inside the sandbox, because a mount outside it might be left behind."""
    with tempfile.TemporaryDirectory() as folder:
        if not _succeeds("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", folder):
            return False
        return _succeeds("umount", folder)


def _can_trace() -> bool:
    """Tests by attaching to a process, because tracing a child may be allowed where attaching is not."""
    if not shutil.which("strace"):
        return False
    with subprocess.Popen(["sleep", "10"]) as sleeper:
        command = ["strace", "-p", str(sleeper.pid)]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as tracer:
            try:
                assert tracer.stderr is not None
                return b"attached" in tracer.stderr.readline()
            finally:
                sleeper.kill()


def _succeeds(*command: str) -> bool:
    return subprocess.run(command, capture_output=True, check=False).returncode == 0
