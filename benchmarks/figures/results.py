"""Raw results of `make figures`, with the commit and the machine of each run."""

from __future__ import annotations

import json
import os
import platform
import re
import subprocess
import sysconfig
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final, TypeAlias

import psutil  # type: ignore[import-untyped]

from benchmarks.processes import ROOT, filesystem_of

Fields: TypeAlias = dict[str, Any]

MODIFIED: Final = "-modified"
"""The suffix of a commit if the measured code had uncommitted changes."""

# Only these paths can change a figure. Committing the results or editing the manual does not outdate a run.
_MEASURED: Final = ("crdtmesh", "gossip", "sdks", "benchmarks", ":!benchmarks/figures", ":!*.md")


@dataclass(frozen=True, slots=True)
class Run:
    """One step that was measured with one kind of cores.

    Attributes:
        commit: the last commit that changed the measured code.
        machine: describes the hardware and the interpreter.
        versions: the version of each peer.
        lines: the JSON lines that the benchmark printed. See `measures.Line`.
    """

    step: str
    cores: str
    commit: str
    machine: str
    versions: dict[str, str]
    took_s: float
    lines: list[Fields]


def load(path: Path) -> list[Run]:
    """Returns the stored runs, or an empty list if there is no file."""
    lines = path.read_text().splitlines() if path.exists() else []
    return [Run(**json.loads(line)) for line in lines]


def store(path: Path, run: Run) -> None:
    """Adds a run to the file atomically, in place of the step's runs with the same cores or of another commit."""
    kept = [each for each in load(path) if each.step != run.step or each.commit == run.commit]
    runs = {(each.step, each.cores): each for each in (*kept, run)}
    draft = path.with_suffix(".draft")
    draft.write_text("".join(f"{json.dumps(asdict(each))}\n" for each in runs.values()))
    draft.replace(path)


def commit() -> str:
    """Returns the last commit that changed the measured code."""
    name = _git("log", "-1", "--format=%h", "--abbrev=8")
    return name + MODIFIED if _git("status", "--porcelain") else name or "unknown"


def _git(*arguments: str) -> str:
    command = ["git", *arguments, "--", *_MEASURED]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()


def machine(scratch: Path) -> str:
    """Describes the hardware, the file system of the data directories, and the interpreter."""
    info = Path("/proc/cpuinfo").read_text()
    model = re.search(r"^model name\s*: (.+)$", info, re.MULTILINE)
    virtual = "virtual " if " hypervisor" in info else ""
    return (
        f"{len(os.sched_getaffinity(0))} {virtual}cores ({model[1] if model else platform.machine()}), "
        f"{psutil.virtual_memory().total / 2**30:.0f} GiB of memory, {platform.system()} with the data on "
        f"{filesystem_of(scratch)}, and {platform.python_implementation()} {platform.python_version()} built "
        f"{'with' if _has_pgo() else 'without'} profile-guided optimization (PGO)"
    )


def _has_pgo() -> bool:
    # Debian passes the compiler's flag itself, and does not use the option of `configure`.
    build = " ".join(str(sysconfig.get_config_var(name)) for name in ("CONFIG_ARGS", "PY_CORE_CFLAGS"))
    return any(sign in build for sign in ("--enable-optimizations", "-fprofile-use", "-fprofile-instr-use"))
