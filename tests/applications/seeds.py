"""Runs seeds in several processes."""

import itertools
import multiprocessing
import time
from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from crdtmesh.testing.cluster.runs import simulating
from tests.applications.checker import Violation
from tests.applications.features import pairs_of
from tests.applications.generator import draw
from tests.applications.simulation import judge

_BATCH_SIZE = 5


class Result(NamedTuple):
    seed: int
    violations: list[Violation]
    pairs: set[tuple[str, str]]


def run_seed(seed: int) -> Result:
    application = draw(seed)
    violations, history = judge(application)
    return Result(seed, violations, pairs_of(application, {run.unit.action for run in history.runs}))


def run_batch(seeds: list[int]) -> list[Result]:
    with simulating():  # once for all, because replacing the clocks scans the heap
        return [run_seed(seed) for seed in seeds]


def results(seeds: Iterator[int], workers: int, budget_s: float) -> Iterator[Result]:
    """Yields the results in the order of the seeds. No seed is queued after the budget."""
    deadline = time.monotonic() + budget_s
    batches = iter(lambda: list(itertools.islice(seeds, _BATCH_SIZE)), [])
    # A worker is replaced now and then, because it grows by about 2 MB with each application.
    with multiprocessing.get_context("spawn").Pool(workers, maxtasksperchild=20) as pool:
        queued = deque(pool.apply_async(run_batch, [batch]) for batch in itertools.islice(batches, 3 * workers))
        while queued:
            yield from queued.popleft().get()
            if time.monotonic() < deadline:
                queued.extend(pool.apply_async(run_batch, [batch]) for batch in itertools.islice(batches, 1))
