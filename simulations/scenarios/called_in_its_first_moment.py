"""A node joins a healthy mesh, or returns without its disk, and is called as soon as it starts.

Anna holds a seat in the mesh. The new node is alone until its first link is up. When it considered itself a majority of
one, it granted the seat to bert under the highest ballot, which replaced the mesh's value.

In a partition it may grant the seat, because it cannot know of the others. That value is discarded when it meets them.
"""

import contextlib

from crdtmesh.testing.cluster.world.network import Path
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.seats import take
from simulations.world.partitions import around


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    return [*_call("added"), *_call("without its disk"), *_call("in a partition")]


def _call(kind: str) -> list[str]:
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(10)
        first, *_, last = cluster.names
        replies = [take(mesh, first, None, "anna")]
        split: list[Path] = []
        if kind == "added":
            name = cluster.join()
            assert name is not None
        else:
            name = last
            cluster.crash(name, wipe=True)
            mesh.advance(1)
            split = around(name, cluster.names) if kind == "in a partition" else split
            cluster.network.cut(split)
            cluster.restart(name)
        replies.append(take(mesh, name, None, "bert"))
        cluster.network.heal(split)
        mesh.advance(10)
        replies += [take(mesh, each, "anna", "anna") for each in cluster.names]
        second = (True, "bert") if split else (False, "anna")
        expected = [(True, "anna"), second, *[(True, "anna")] * len(cluster.names)]
        return [] if replies == expected else [f"{name}, {kind}: the seat was anna's, but the replies were {replies}"]
