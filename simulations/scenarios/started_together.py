"""Three new nodes start together, and each immediately gets a request for the same seat.

When each node bootstrapped a mesh at once, all three granted the seat, and two of the grants were then lost.
"""

import contextlib

from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.seats import take_at_once


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        mesh.start()
        replies = take_at_once(mesh, {name: f"the person at {name}" for name in mesh.cluster.names})
        given = [person for is_given, person in replies if is_given]
        is_one = len(given) == 1 and {person for _, person in replies} == {*given}
        return [] if is_one else [f"the replies were {replies}"]
