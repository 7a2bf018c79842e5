"""A single node grants a seat to anna, invites two nodes, and goes down before they reach it.

The two find each other. If they bootstrapped a mesh, the first node would yield to it on its return and lose anna's
seat. So they wait, and their callers get no majority.
"""

import contextlib

from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.seats import take


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        first, *invited = cluster.names
        cluster.inviters = dict.fromkeys(invited, first)
        cluster.restart(first)
        mesh.advance(3)
        replies = [take(mesh, first, None, "anna")]
        cluster.crash(first, wipe=False)
        for name in invited:
            cluster.restart(name)
        replies.append(take(mesh, invited[0], None, "bert"))
        cluster.restart(first)
        mesh.advance(5)
        replies += [take(mesh, name, "anna", "anna") for name in cluster.names]
        expected = [(True, "anna"), "timeout", *[(True, "anna")] * 3]
        return [] if replies == expected else [f"the seat was anna's, but the replies were {replies}"]
