"""Under `voters_max = 1`, a new node runs alone in a partition for longer than the mesh's only voter has run.

The mesh had never had a second voter, so it counted as a single-node mesh, although it had three members. It yielded
to the new node: its voter list became empty, and its acknowledged values lost their ballots.
"""

import contextlib

from crdtmesh.replication.outputs import EntryKey
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0, voters_max=1))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(3)
        members = list(cluster.names)
        (voter,) = cluster.nodes[members[0]].replica.voter_list().voters
        for member in members:
            cluster.crash(member, wipe=False)
        assert cluster.join() is not None
        mesh.advance(40)
        lists: set[tuple[str, ...]] = set()
        for member in members:
            cluster.restart(member)
        while not cluster.nodes[voter].is_ready:
            mesh.advance(0.001)
        node = cluster.nodes[voter]
        node_changed = node.engine.hooks.changed

        def changed(key: EntryKey) -> None:
            lists.add(node.replica.voter_list().voters)
            node_changed(key)

        node.engine.hooks.changed = changed
        mesh.advance(20)
        if () in lists:
            return [f"{voter} dissolved a mesh of {len(members)} members"]
        final = {each.replica.voter_list().voters for each in cluster.nodes.values()}
        return [] if final == {(voter,)} else [f"the nodes have the voters {sorted(final)}"]
