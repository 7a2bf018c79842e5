"""The node that bootstrapped a mesh starts on an image of its disk from the time when it was alone.

The image is a single-node mesh, so it yields and removes its registration. The grown mesh still listed that same
registration, and lost a voter without a majority's confirmation.
"""

import contextlib

from crdtmesh.replication.outputs import EntryKey
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        first, *others = cluster.names
        mesh.start()
        for name in others:
            cluster.crash(name, wipe=True)
        mesh.advance(15)
        image = cluster.copy_disk(first)
        cluster.start_on(first, None)
        for name in others:
            cluster.restart(name)
        mesh.advance(10)
        witness = cluster.nodes[others[0]]
        witness_changed = witness.engine.hooks.changed
        lists = {witness.replica.voter_list().voters}

        def changed(key: EntryKey) -> None:
            lists.add(witness.replica.voter_list().voters)
            witness_changed(key)

        witness.engine.hooks.changed = changed
        cluster.start_on(first, image)
        mesh.advance(15)
        if lists != {tuple(cluster.names)}:
            return [f"{witness.name} had the voter lists {sorted(lists)}"]
        return [] if cluster.nodes[first].replica.is_reconciled else [f"{first} does not count toward quorum"]
