"""`python -m simulations.large evening|start|call`: runs or measures large simulated meshes."""

import argparse
import sys
import time
from collections import Counter

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.large.costs import IDLE_S, call_cost, start_cost
from simulations.large.evening import run_evening
from simulations.runs.run import collect_rarely


def main() -> int:
    """Runs the command line. Returns 1 if a guarantee was violated, or if the costs of a call differ."""
    parser = argparse.ArgumentParser(prog="python -m simulations.large", description=__doc__)
    parser.add_argument("what", choices=("evening", "start", "call"))
    parser.add_argument("--nodes", type=int, nargs="+", default=[100], help="sizes of the mesh (default: 100)")
    parser.add_argument("--voters", type=int, default=5, help="number of voters (default: 5)")
    parser.add_argument("--off", type=int, default=70, help="percent of the nodes that `evening` stops (default: 70)")
    parser.add_argument("--seed", type=int, default=1, help="the seed of `evening`")
    parser.add_argument("--starved", action="store_true", help="`start` runs on an overloaded machine")
    given = parser.parse_args()
    collect_rarely()
    if given.what == "call":
        return _calls(given.nodes, given.voters)
    failures = []
    for nodes in given.nodes:
        off = nodes * given.off // 100
        if given.what == "start":
            failures += _start(nodes, min(nodes, given.voters), is_starved=given.starved)
        elif given.voters <= off <= nodes - given.voters:
            failures += _evening(nodes, off, given.voters, given.seed)
        else:
            parser.error(f"--off: at least {given.voters} nodes must stop and as many stay on, got {off} of {nodes}")
    for failure in failures:
        _say(failure)
    return 1 if failures else 0


def _evening(nodes: int, off: int, voters_max: int, seed: int) -> list[str]:
    result = run_evening(nodes, off, voters_max=voters_max, seed=seed, report=_say)
    if result.converged_ns is not None:
        _say(f"converged {result.converged_ns / SECOND_NS:.1f} virtual s after {off} nodes were switched on again")
    requests = result.outcomes.total() + result.reports["blackbox.requests"]
    _say(f"{requests} requests and {result.reports['job.submitted']} jobs; {len(result.failures)} violations")
    return result.failures


def _start(nodes: int, voters: int, *, is_starved: bool) -> list[str]:
    cost = start_cost(nodes, voters, is_starved=is_starved)
    _say(f"{nodes} nodes, {voters} voters: messages of a start, for each node: {_by_kind(cost.start, nodes)}")
    _say(f"  of the last node in an idle second: {_by_kind(cost.idle, IDLE_S)}")
    return cost.problems


def _calls(sizes: list[int], voters: int) -> int:
    costs = set()
    for nodes in sizes:
        cost = call_cost(nodes, min(nodes, voters))
        costs.add(cost)
        _say(f"{nodes} nodes: a single-writer call waits for {cost.messages:g} messages, {cost.syncs} syncs in a row")
    return 1 if len(costs) > 1 else 0


def _by_kind(counts: Counter[str], divisor: float) -> str:
    kinds = ", ".join(f"{kind} {count / divisor:.1f}" for kind, count in counts.most_common())
    return f"{counts.total() / divisor:.1f} ({kinds})"


def _say(text: str) -> None:
    print(f"[{time.process_time():4.0f} CPU s] {text}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
