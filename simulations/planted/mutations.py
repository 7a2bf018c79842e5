"""Mutation test of the checkers: plants bugs one at a time, and counts the seeds until a checker catches each.

Each bug is tried from several first seeds, and the median count is printed. A failing seed is rerun without the bug and
must pass, because otherwise the checker caught something else.
"""

import multiprocessing
import statistics
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from dataclasses import dataclass, replace
from typing import Any, Final

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.testing.cluster.world.scheduler import SeedStreams
from simulations.planted.actors import PLANTED as PLANTED_ACTORS
from simulations.planted.agreement import PLANTED as PLANTED_AGREEMENT
from simulations.planted.blackbox import PLANTED as PLANTED_BLACKBOX
from simulations.planted.bootstrap import PLANTED as PLANTED_BOOTSTRAP
from simulations.planted.documents import PLANTED as PLANTED_DOCUMENTS
from simulations.planted.early_sends import PLANTED as PLANTED_EARLY_SENDS
from simulations.planted.failovers import PLANTED as PLANTED_FAILOVERS
from simulations.planted.flows import PLANTED as PLANTED_FLOWS
from simulations.planted.handovers import PLANTED as PLANTED_HANDOVERS
from simulations.planted.histories import PLANTED as PLANTED_HISTORIES
from simulations.planted.ids import PLANTED as PLANTED_IDS
from simulations.planted.instances import PLANTED as PLANTED_INSTANCES
from simulations.planted.jobs import PLANTED as PLANTED_JOBS
from simulations.planted.late_retries import PLANTED as PLANTED_LATE_RETRIES
from simulations.planted.messages import PLANTED as PLANTED_MESSAGES
from simulations.planted.node import PLANTED as PLANTED_NODE
from simulations.planted.outages import PLANTED as PLANTED_OUTAGES
from simulations.planted.outbox_calls import PLANTED as PLANTED_OUTBOX_CALLS
from simulations.planted.overlap import PLANTED as PLANTED_OVERLAP
from simulations.planted.overload import PLANTED as PLANTED_OVERLOAD
from simulations.planted.patching import Patch
from simulations.planted.projections import PLANTED as PLANTED_PROJECTIONS
from simulations.planted.queues import PLANTED as PLANTED_QUEUES
from simulations.planted.replication import PLANTED, Focus, Planted
from simulations.planted.restarts import PLANTED as PLANTED_RESTARTS
from simulations.planted.state import PLANTED as PLANTED_STATE
from simulations.planted.stock import PLANTED as PLANTED_STOCK
from simulations.planted.stops import PLANTED as PLANTED_STOPS
from simulations.planted.tasks import PLANTED as PLANTED_TASKS
from simulations.planted.voters import PLANTED as PLANTED_VOTERS
from simulations.runs.drawing import draw_plan
from simulations.runs.rerun import elsewhere
from simulations.runs.run import RunResult, collect_rarely, execute
from simulations.scenarios import SCENARIOS

SECONDS: Final = 20.0
NODES: Final = 4
SEEDS_MAX: Final = 40
TRIES: Final = 3
# Distance between the first seeds of a bug's attempts, so that attempts share no seed.
STRIDE: Final = 1000

BUGS: Final = (
    *PLANTED,
    *PLANTED_STATE,
    *PLANTED_ACTORS,
    *PLANTED_OUTBOX_CALLS,
    *PLANTED_TASKS,
    *PLANTED_LATE_RETRIES,
    *PLANTED_IDS,
    *PLANTED_HISTORIES,
    *PLANTED_PROJECTIONS,
    *PLANTED_STOCK,
    *PLANTED_FLOWS,
    *PLANTED_MESSAGES,
    *PLANTED_INSTANCES,
    *PLANTED_JOBS,
    *PLANTED_QUEUES,
    *PLANTED_FAILOVERS,
    *PLANTED_OUTAGES,
    *PLANTED_STOPS,
    *PLANTED_OVERLOAD,
    *PLANTED_OVERLAP,
    *PLANTED_BLACKBOX,
    *PLANTED_AGREEMENT,
    *PLANTED_EARLY_SENDS,
    *PLANTED_BOOTSTRAP,
    *PLANTED_HANDOVERS,
    *PLANTED_RESTARTS,
    *PLANTED_VOTERS,
    *PLANTED_NODE,
    *PLANTED_DOCUMENTS,
)
"""All that can be planted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Catch:
    """The result of trying to catch one planted bug.

    Attributes:
        name: the bug's name.
        seeds: for each attempt, the number of seeds until the bug was caught; None if it was missed.
        failure: the failure message of the first catch.
    """

    name: str
    seeds: tuple[int | None, ...]
    failure: str

    @property
    def median(self) -> float | None:
        """The median number of seeds; None if half of the tries, or more, caught nothing."""
        counts = [SEEDS_MAX * TRIES if count is None else count for count in self.seeds]
        middle = statistics.median(counts)
        return None if middle > SEEDS_MAX else middle


def run_focused(seed: int, focus: Focus) -> RunResult:
    """Runs a short random plan that is biased towards the bug's situation, and returns the result."""
    plan = draw_plan(seed, SeedStreams(seed), seconds=SECONDS, nodes=NODES)
    # Black-box clients run only for the bugs that need them.
    plan = replace(plan, blackbox=None)
    # So do early blocks of rows, because they bypass the code that has the bugs of other repairs.
    replication = replace(plan.replication, repair_rows_min=ReplicationOptions().repair_rows_min)
    return execute(focus(replace(plan, replication=replication)))


def catch(planted: Planted, *, first: int | None = None) -> tuple[int | None, str]:
    """Plants a bug and runs seeds until one fails. Returns the number of seeds and the failure, or `(None, "")`.

    Args:
        planted: the bug.
        first: the first seed; None for the seed that is known to expose the bug.

    Raises:
        AssertionError: the seed fails without the bug, too.
    """
    first = planted.first if first is None else first
    count = 1 if planted.scenario else SEEDS_MAX  # a scenario ignores the seed
    patch = Patch()
    planted.plant(patch)
    try:
        tried = ((seed, _failures(seed, planted)) for seed in range(first, first + count))
        seed, failures = next((each for each in tried if each[1]), (first, []))
    finally:
        patch.undo()
    if not failures:
        return None, ""
    # Scenarios are not rerun here, because separate tests run them without a bug.
    if not planted.scenario and (anyway := _failures(seed, replace(planted, is_repeated=False))):
        raise AssertionError(f"seed {seed} of {planted.plant.__name__} fails without the bug: {anyway[0]}")
    return seed - first + 1, failures[0]


def try_all(names: Sequence[str] = (), *, tries: int = TRIES, jobs: int = 1) -> Iterator[Catch]:
    """Tries all planted bugs, or the named bugs, and yields each result when it is ready."""
    chosen = [planted.plant.__name__ for planted in BUGS if not names or planted.plant.__name__ in names]
    if jobs == 1:
        yield from (try_one(name, tries) for name in chosen)
        return
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(jobs, mp_context=context, initializer=collect_rarely) as executor:
        for future in as_completed([executor.submit(try_one, name, tries) for name in chosen]):
            yield future.result()


def try_one(name: str, tries: int) -> Catch:
    """Tries to catch one planted bug `tries` times, each time from a different first seed."""
    planted = _named(name)
    caught = [catch(planted, first=1 + STRIDE * number) for number in range(tries)]
    failure = next((failure for _, failure in caught if failure), "")
    return Catch(name=name, seeds=tuple(count for count, _ in caught), failure=failure)


def as_dict(catches: Sequence[Catch]) -> dict[str, Any]:
    """Returns the summary as a JSON object."""
    return {
        "planted": len(catches),
        "caught": sum(each.median is not None for each in catches),
        "missed": [each.name for each in catches if each.median is None],
        "median_seeds": {each.name: each.median for each in sorted(catches, key=lambda each: each.name)},
    }


def _failures(seed: int, planted: Planted) -> list[str]:
    if planted.scenario:
        return SCENARIOS[planted.scenario]()
    try:
        if planted.history is not None:
            return planted.history(seed)
        result = run_focused(seed, planted.focus)
    except Exception as error:  # an exception in a core also counts as catching the bug
        return [f"raised {error!r:.200}"]
    if planted.is_repeated and not result.failures:
        there = elsewhere("simulations.planted.mutations", planted.plant.__name__, str(seed))
        if there != result.trace_hash:
            return [f"reproducible: hash {result.trace_hash} here, {there} in another process"]
    return result.failures


def _named(name: str) -> Planted:
    return next(each for each in BUGS if each.plant.__name__ == name)


if __name__ == "__main__":
    chosen = _named(sys.argv[1])
    chosen.plant(Patch())
    sys.stdout.write(run_focused(int(sys.argv[2]), chosen.focus).trace_hash)
