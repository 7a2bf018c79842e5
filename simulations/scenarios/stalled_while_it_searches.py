"""A new node stalls for longer than its search for peers takes, while their messages wait in its socket.

It took the stall for a search that had found nobody, and bootstrapped a mesh of its own. After a crash and in a
partition, that mesh claimed cron occurrences, whose results were discarded when it yielded.
"""

import contextlib

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(10)
        delay_ns = SECOND_NS // 10  # so that the search's timer is due before the first response arrives
        cluster.network.shape = PathShape(delay_ns_min=delay_ns, delay_ns_max=delay_ns)
        name = cluster.join()
        assert name is not None
        mesh.advance(0.01)
        cluster.pause(name, 2 * SECOND_NS)
        node = cluster.nodes[name]
        node_changed = node.engine.hooks.changed
        was_alone: list[bool] = []

        def changed(key: EntryKey) -> None:
            was_alone.append(node.replica.bootstrap.is_sole_voter)
            node_changed(key)

        node.engine.hooks.changed = changed
        mesh.advance(15)
        if any(was_alone):
            return [f"{name} bootstrapped a mesh of its own"]
        return [] if name in node.replica.voter_list().voters else [f"{name} did not join"]
