"""Benchmark of the simulator, `python -m simulations pace`: virtual seconds per second, and which code takes the time.

The workload is five busy nodes: six clients with a think time of 0.1 s, consistency levels, turns that wait, a lossy
network, and production settings for checkpoints and trims. There are no faults that would leave a node idle. Time is
measured as this process's CPU time, so other processes on the machine do not affect it.
"""

import cProfile
import gc
import json
import pstats
import statistics
import time
from collections import Counter
from dataclasses import replace
from pathlib import PurePath
from typing import Any, Final

import click

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.runs.plan import RunPlan, WorkloadPlan
from simulations.runs.run import Run, collect_rarely

NODES: Final = 5
WARM_UP_S: Final = 5.0
AREAS: Final = ("crdtmesh", "gossip", "simulations")


def plan() -> RunPlan:
    """Returns the benchmark's plan: five busy nodes."""
    workload = WorkloadPlan(clients=6, think_ns_mean=100 * MILLISECOND_NS, levels=0.3, turns=0.5, stickiness=0.5)
    wires = PathShape(delay_ns_min=5 * MILLISECOND_NS, delay_ns_max=20 * MILLISECOND_NS, loss=0.05, reordering=0.05)
    return RunPlan(seed=1, nodes=NODES, faulty_ns=0, workload=workload, datagrams=wires, segments=wires)


def measure(seed: int, seconds: float) -> tuple[float, int]:
    """Returns the virtual seconds per CPU second, and the number of calls that were made meanwhile."""
    run = _warmed_up(seed)
    calls = len(run.history.calls)
    gc.collect()
    before_s = time.process_time()
    run.advance(seconds)
    pace = seconds / (time.process_time() - before_s)
    call_count = len(run.history.calls) - calls
    run.close()
    return pace, call_count


def shares(seed: int, seconds: float) -> dict[str, float]:
    """Returns each package's share of the CPU time, excluding callees, largest first."""
    run = _warmed_up(seed)
    profile = cProfile.Profile(time.process_time)
    profile.enable()
    run.advance(seconds)
    profile.disable()
    run.close()
    spent: Counter[str] = Counter()
    for (file, _, _), (_, _, own_s, _, _) in pstats.Stats(profile).stats.items():  # type: ignore[attr-defined]
        spent[_area(file)] += own_s
    whole = sum(spent.values())
    return {area: round(own_s / whole, 3) for area, own_s in spent.most_common()}


@click.command(name="pace")
@click.option("--seconds", type=click.FloatRange(min=1), default=60.0, show_default=True, help="Virtual time of a run.")
@click.option("--runs", type=click.IntRange(min=1), default=3, show_default=True, help="Runs; the median counts.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def pace_command(*, seconds: float, runs: int, as_json: bool) -> None:
    """Measures virtual seconds per second of one core with five busy nodes, and says what takes the time."""
    collect_rarely()
    measured = [measure(seed, seconds) for seed in range(1, runs + 1)]
    result: dict[str, Any] = {
        "nodes": NODES,
        "virtual_seconds": seconds,
        "calls_per_virtual_second": round(sum(calls for _, calls in measured) / (runs * seconds), 1),
        "virtual_seconds_per_core_second": round(statistics.median(pace for pace, _ in measured), 1),
        "paces": [round(pace, 1) for pace, _ in measured],
        "shares": shares(1, seconds),
    }
    if as_json:
        click.echo(json.dumps(result))
        return
    click.echo(f"{result['virtual_seconds_per_core_second']} virtual seconds per second of a core, {NODES} busy nodes")
    for area, share in result["shares"].items():
        click.echo(f"  {share:6.1%}  {area}")


# --- inside


def _warmed_up(seed: int) -> Run:
    run = Run(replace(plan(), seed=seed))
    run.start()
    run.advance(WARM_UP_S)
    return run


def _area(file: str) -> str:
    """Returns a file's group in the profile: one of our packages, the standard library or installed packages."""
    if file.startswith(("~", "<")):
        return "built-in functions"
    parts = PurePath(file).parts
    for area in AREAS:
        if area in parts:
            below = parts[parts.index(area) + 1 :]
            return f"{area}.{below[0]}" if area == "crdtmesh" and len(below) > 1 else area
    return "installed packages" if "site-packages" in parts else "standard library"
