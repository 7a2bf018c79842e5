"""Spreads seeds over worker processes. The results do not depend on the number of processes.

This is a separate module because a spawned process must be able to import its function by name.
"""

import gc
import multiprocessing
import os
import signal
import threading
import traceback
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, as_completed, wait
from dataclasses import dataclass
from pathlib import Path

from simulations.runs.rerun import hash_elsewhere, replay_command, write_trace
from simulations.runs.run import RunOptions, RunResult, collect_rarely, plan_of, simulate


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerOptions:
    """Extra work for each seed.

    Attributes:
        repeat_every: multiples of this number are rerun in another process and must give the same trace; 0 for none.
        traces: folder for the traces of seeds that fail; None writes none.
        all_traces: also write the traces of seeds that pass.
    """

    repeat_every: int = 0
    traces: Path | None = None
    all_traces: bool = False


def run_seeds(
    seeds: Iterable[int],
    options: RunOptions,
    *,
    jobs: int,
    worker_options: WorkerOptions | None = None,
    may_begin: Callable[[], bool] = lambda: True,
) -> Iterator[RunResult]:
    """Yields the result of each seed as it finishes.

    After an interrupt no more seeds start, but the running seeds finish and are yielded before the interrupt is raised.
    Closing the iterator also waits for them.

    Args:
        seeds: the seeds in the order in which they start; may be endless.
        options: the options of all runs.
        jobs: the number of worker processes.
        worker_options: the extra work for each seed.
        may_begin: called before each seed. If it returns False, only the running seeds finish.
    """
    worker_options = worker_options or WorkerOptions()
    waiting = iter(seeds)
    if jobs == 1:
        while may_begin() and (seed := next(waiting, None)) is not None:
            yield attempt(seed, options, worker_options)
        return
    # Spawned and not forked, so that a child can't depend on the parent's state.
    context = multiprocessing.get_context("spawn")
    executor = ProcessPoolExecutor(jobs, mp_context=context, initializer=_prepare)
    running: set[Future[RunResult]] = set()
    try:
        while True:
            while len(running) < jobs and may_begin() and (seed := next(waiting, None)) is not None:
                running.add(executor.submit(attempt, seed, options, worker_options))
            if not running:
                return
            done, running = wait(running, return_when=FIRST_COMPLETED)
            for future in done:
                yield future.result()
    except KeyboardInterrupt:
        # A second interrupt does not wait.
        for future in as_completed(running):
            yield future.result()
        raise
    finally:
        executor.shutdown(cancel_futures=True)


def attempt(seed: int, options: RunOptions, worker_options: WorkerOptions | None = None) -> RunResult:
    """Runs one seed. An exception fails that seed and does not stop the others."""
    worker_options = worker_options or WorkerOptions()
    try:
        result = simulate(seed, options)
    except Exception as error:
        last = traceback.extract_tb(error.__traceback__)[-1]
        where = f"{os.path.relpath(last.filename)}:{last.lineno}"
        result = RunResult(seed=seed, failures=[f"raised {type(error).__name__} at {where}: {error}"[:300]])
    if worker_options.repeat_every and seed % worker_options.repeat_every == 0 and result.trace_hash:
        result.is_repeated = True
        elsewhere = hash_elsewhere(seed, options)
        if elsewhere != result.trace_hash:
            result.failures.append(f"reproducible: hash {result.trace_hash} here, {elsewhere} in another process")
    if worker_options.traces is not None and (result.failures or worker_options.all_traces):
        write_trace(worker_options.traces, plan_of(seed, options), result, replay=replay_command(seed, options))
    # A finished run is one large reference cycle. A worker collects so rarely that it would keep gigabytes of them.
    gc.collect()
    return result


def cores() -> int:
    """How many processors this process may use."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1


def _prepare() -> None:
    """Prepares a worker process for many runs."""
    # The parent ends the children. If they handled the interrupt too, they would only print tracebacks.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    threading.Thread(target=_exit_with_parent, daemon=True).start()
    collect_rarely()


def _exit_with_parent() -> None:
    """Ends this worker when its parent has been killed. It would otherwise wait for another seed forever."""
    parent = multiprocessing.parent_process()
    assert parent is not None
    parent.join()
    os._exit(1)
