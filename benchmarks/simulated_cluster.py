"""The simulated cluster: how soon it finds five mistakes, whether it blames their cures, and its CPU time.

All cases use `thorough=True`.

- `mistakes`: the seeds until each mistake fails. More than the default number of seeds is an error.
- `cures`: the CPU time of a seed of each cured application, over 40 seeds for each of `--pairs`. A failure is an error.
- `idle_day`, `shop_day`: the CPU time of a day without work, and of a day of the example shop.
- `shop_faults`: the CPU time of a seed of the shop under faults, over 12 seeds. A failure is an error.
- `repeats`: ten runs, here and in plain Python with another `PYTHONHASHSEED`. Another story or disk is an error.
"""

import os
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from typing import Final

from benchmarks.harness import Options, progress
from benchmarks.measures import Line
from benchmarks.mistakes import MISTAKES, Application
from benchmarks.processes import ChildFailed, Children
from crdtmesh.testing import SimulatedCluster
from crdtmesh.testing.cluster.decorator import SEEDS
from crdtmesh.testing.cluster.runs import Run, play, simulating
from examples.shop import actors as shop
from examples.shop import test_faults

CASES: Final = ("mistakes", "cures", "idle_day", "shop_day", "shop_faults", "repeats")

_SEEDS_PER_PAIR: Final = 40
_SHOP_SEEDS: Final = 12
_CPU: Final = "CPU s"


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields a line for each case and application."""
    if options.wants("mistakes"):
        for make in MISTAKES:
            yield figure_line(f"mistakes/{make.__name__}", _seeds_until_found(make(is_cured=False)), "seeds")
    if options.wants("cures"):
        for make in MISTAKES:
            progress(f"simulated_cluster: {options.pairs * _SEEDS_PER_PAIR} seeds of {make.__name__}")
            yield figure_line(
                f"cures/{make.__name__}", _seed_s(make(is_cured=True), options.pairs * _SEEDS_PER_PAIR), _CPU
            )
    if options.wants("idle_day"):
        yield figure_line("idle_day", _seed_s(Application(MISTAKES[0](is_cured=True).systems, _idle_day), 2), _CPU)
    if options.wants("shop_day"):
        yield figure_line("shop_day", _seed_s(Application([shop.system], _shop_day), 1), _CPU)
    if options.wants("shop_faults"):
        application = Application([shop.system], vars(test_faults.test_books_balance_despite_faults)["scenario"])
        yield figure_line("shop_faults", _seed_s(application, _SHOP_SEEDS), _CPU)
    if options.wants("repeats"):
        yield figure_line("repeats", _equal_runs(), "equal runs")


def _seeds_until_found(application: Application) -> int:
    with simulating():
        for seed in range(SEEDS):
            if _play(application, seed).error is not None:
                return seed + 1
    raise ChildFailed(f"{application.test.__qualname__} passes {SEEDS} seeds despite its mistake")


def _seed_s(application: Application, seeds: int) -> float:
    began_s = time.process_time()
    with simulating():
        for seed in range(seeds):
            if (error := _play(application, seed).error) is not None:
                raise ChildFailed(f"{application.test.__qualname__} fails seed {seed}: {error!r}")
    return (time.process_time() - began_s) / seeds


async def _shop_day(cluster: SimulatedCluster) -> None:
    async with test_faults.open_tills(cluster) as browsers:
        await test_faults.sell(browsers[0], uuid.uuid4())
        await cluster.advance("1d")
        books = await cluster.client().actor(shop.Ledger, "ledger").books()
        assert [day.orders for day in books.reports.values()] == [1]


async def _idle_day(cluster: SimulatedCluster) -> None:
    await cluster.advance("1d")


def _equal_runs() -> int:
    # Without PYTHONPATH, the child imports the sources and not the compiled cores.
    environment = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "PYTHONSAFEPATH")}
    environment["PYTHONHASHSEED"] = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
    theirs = subprocess.check_output([sys.executable, "-m", __name__], env=environment, text=True).split()
    if theirs != (ours := _digests()):
        raise ChildFailed(f"another process has other runs: {ours} here, {theirs} there")
    return len(ours)


def _digests() -> list[str]:
    with simulating():
        return [_play(make(is_cured=True), seed).digest for make in MISTAKES for seed in range(2)]


def _play(application: Application, seed: int) -> Run:
    return play(application.test, application.systems, seed, is_thorough=True)


def figure_line(case: str, figure: float, unit: str, *, bench: str = "simulated_cluster") -> Line:
    """Returns the line of one figure."""
    return Line(
        bench=bench,
        case=case,
        base=None,
        subject="three simulated nodes",
        concurrency=1,
        ratio=None,
        base_rate=None,
        subject_rate=figure,
        server_cpu=None,
        p50_ms=None,
        p99_ms=None,
        unit=unit,
    )


if __name__ == "__main__":
    print(*_digests())
