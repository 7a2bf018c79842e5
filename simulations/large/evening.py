"""A site with `voters_max` whose machines are mostly switched off in the evening, and on again in the morning.

Clients use CRDTs, single-writer actors, delayed calls, compare-and-set, locks and jobs all the time, and the checkers
of the random runs judge them. The evening takes all voters of the day. Half of the other machines lose power, and the
rest stop in an orderly way.
"""

import contextlib
import math
import random
from collections.abc import Callable
from typing import Final

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.blackbox.promises import ALL, chosen
from simulations.checks.logs import complaints
from simulations.runs.plan import BlackBoxPlan, JobPlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run, RunResult
from simulations.runs.seats import take
from simulations.voters.choice import unsettled
from simulations.world.cluster import Cluster

DAY_S: Final = 2.0
STOP_GAP_S: Final = 0.05
NIGHT_S: Final = 20.0
"""Long enough for gossip to declare the machines dead, and for their work to be taken over."""

# A host doubles what a simulated node costs, so only the first nodes have one.
HOSTS_MAX: Final = 16

# The black-box clients call this many nodes. Convergence is checked on all.
CALLED_MAX: Final = 8


def run_evening(
    nodes: int, off: int, *, voters_max: int, seed: int = 1, report: Callable[[str], None] = lambda _: None
) -> RunResult:
    """Runs a day, a night and a morning, and returns the verdict. `report` is called after each phase."""
    plan = RunPlan(
        seed=seed,
        nodes=nodes,
        hostless=max(0, nodes - HOSTS_MAX),
        voters_max=voters_max,
        faulty_ns=0,
        workload=WorkloadPlan(clients=1, levels=0.3, think_ns_mean=SECOND_NS),
        jobs=JobPlan(job_ns_max=2 * SECOND_NS),
        blackbox=BlackBoxPlan(
            promises=chosen(ALL),
            clients=1,
            think_ns_mean=SECOND_NS,
            targets=1,
            timeout_s_max=5.0,
            later_s_max=2.0,
            stride=math.ceil(nodes / CALLED_MAX),
        ),
    )
    with contextlib.closing(Run(plan)) as run, complaints(run.cluster.failed):
        cluster = run.cluster
        run.start()
        failures = [f"start: {text}" for text in unsettled(cluster)[:3]]
        report(f"{nodes} nodes have formed one mesh after {_seconds(run)}, with the voters {_voters(cluster)}")
        run.advance(DAY_S)
        _switch_off(run, off, random.Random(seed))
        run.advance(NIGHT_S)
        report(f"{len(cluster.nodes)} nodes run at night, with the voters {_voters(cluster)}")
        if len(cluster.nodes) != nodes - off:
            failures.append(f"night: {len(cluster.nodes)} nodes run")
        if (reply := take(run, [*cluster.nodes][-1], None, "night watch")) != (True, "night watch"):
            failures.append(f"night: a compare-and-set gave {reply}")
        run.heal()
        converged_ns = run.settle()
        report(f"all clients have finished after {_seconds(run)}")
        result = run.verdict(converged_ns)
        result.failures += failures
        if (reply := take(run, cluster.names[-1], None, "early bird")) != (False, "night watch"):
            result.failures.append(f"morning: a compare-and-set gave {reply}")
        return result


def _switch_off(run: Run, count: int, rng: random.Random) -> None:
    cluster = run.cluster
    voters = _voters(cluster)
    others = [name for name in cluster.names if name not in voters]
    # The first of them stays on, because it has a host.
    non_voters = rng.sample(others[1:], count - len(voters))
    half = len(non_voters) // 2
    for name in non_voters[:half]:
        cluster.switch_off(name)
    orderly = [*voters, *non_voters[half:]]
    rng.shuffle(orderly)
    for name in orderly:
        cluster.nodes[name].stop()
        run.advance(STOP_GAP_S)


def _voters(cluster: Cluster) -> list[str]:
    return list(next(iter(cluster.nodes.values())).replica.voter_list().voters)


def _seconds(run: Run) -> str:
    return f"{run.scheduler.now_ns / SECOND_NS:.1f} virtual s"
