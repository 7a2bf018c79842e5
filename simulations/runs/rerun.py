"""Reruns a seed, either to write its trace or to check determinism under another hash seed.

The iteration order of a set of strings differs between processes, so only a rerun in another process detects output
that depends on it. If the cores are compiled, the rerun uses the plain sources, which also compares the two builds.
"""

import json
import os
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path
from typing import Final

import crdtmesh
from simulations.pictures.trace_file import FAILURES_MAX, Header, TraceRecorder, write
from simulations.runs.plan import RunPlan
from simulations.runs.run import RunOptions, RunResult, collect_rarely, execute, simulate

TRACES_MAX: Final = 20
"""The most traces written to one folder. Other seeds can be replayed with the command in the report."""


def replay_command(seed: int, options: RunOptions) -> str:
    """The command that runs one seed again and shows what happens."""
    default = RunOptions()
    extra = f" --seconds {options.seconds:g}" if options.seconds != default.seconds else ""
    extra += f" --nodes {options.nodes}" if options.nodes is not None else ""
    extra += " --actors" if options.actors else ""
    extra += f" --promises {options.promises}" if options.promises else ""
    extra += f" --size {options.size}" if options.size != default.size else ""
    return f"python -m simulations run --seeds {seed}:{seed}{extra} --trace"


def trace_path(folder: Path, seed: int) -> Path:
    """Returns the path of a seed's trace file."""
    return folder / f"seed-{seed}.jsonl"


def write_trace(folder: Path, plan: RunPlan, result: RunResult, *, replay: str) -> Path | None:
    """Reruns a plan and writes its trace. Returns the file's path, or None if the folder has too many traces.

    Observing a run does not change it, so the first run need not record anything in case it fails.
    """
    if len(list(folder.glob("seed-*.jsonl"))) >= TRACES_MAX:
        return None
    recorder = TraceRecorder(result.failures)
    try:
        execute(plan, observer=recorder)
    except Exception as error:
        # The first run raised this too. The trace ends here.
        if not result.failures:
            raise AssertionError(f"seed {plan.seed} raised only when observed") from error
    header = Header(
        seed=plan.seed,
        replay=replay,
        plan=plan.describe(),
        failures=tuple(result.failures[:FAILURES_MAX]),
        calls=recorder.calls,
        trace_hash=result.trace_hash,
        left_out=recorder.left_out(),
    )
    path = trace_path(folder, plan.seed)
    write(path, header, recorder.lines())
    return path


def hash_elsewhere(seed: int, options: RunOptions) -> str:
    """Returns a seed's trace hash as computed in a new process with another string hash seed."""
    return elsewhere("simulations.runs.rerun", str(seed), json.dumps(asdict(options)))


def elsewhere(module: str, *arguments: str) -> str:
    """Runs a module in a new process with another hash seed. Returns the trace hash that it prints."""
    here = os.environ.get("PYTHONHASHSEED", "")
    there = str(int(here) % 1000 + 1) if here.isdigit() else "1"
    command = [sys.executable, "-m", module, *arguments]
    environment = {**os.environ, "PYTHONHASHSEED": there, "PYTHONPATH": _path_of_sources()}
    done = subprocess.run(  # noqa: S603 - modules of this package
        command, env=environment, capture_output=True, text=True, check=False
    )
    return done.stdout.strip() or f"no hash: {done.stderr[-200:]!r}"


def _path_of_sources() -> str:
    """PYTHONPATH without the folder that compiled packages are installed in."""
    here, found = Path(__file__).parents[2], Path(str(crdtmesh.__file__)).parents[1]
    paths = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    return os.pathsep.join(path for path in paths if here == found or path != str(found))


if __name__ == "__main__":
    collect_rarely()
    sys.stdout.write(simulate(int(sys.argv[1]), RunOptions(**json.loads(sys.argv[2]))).trace_hash)
