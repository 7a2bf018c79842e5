"""A snapshot seals a run. The original returns with a newer total of that run, and meets a member that lacks the seal.

That member admits the original. When the snapshot had folded the run at once, the fold and the newer total both
counted. The lag is production's, because it only delays the seal.
"""

import copy
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.ended_runs.succession import LAG_STARTS
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.restarts.mesh import RestartingMesh

KEY: Final = EntryKey("shop", "takings", "PNCounter")


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    mesh = RestartingMesh(1, ReplicationOptions(shards=1))
    for name in "abc":
        mesh.join(name)
    mesh.update("a", KEY, Operation("increment", (100,)))
    mesh.heal()
    snapshot = copy.deepcopy(mesh.disks["a"])
    mesh.isolate("a")
    mesh.update("a", KEY, Operation("increment", (10,)))

    original, mesh.disks["a"] = mesh.disks["a"], snapshot
    for _ in range(LAG_STARTS):
        mesh.start("a")
    mesh.link("a")
    _keep_seal_from(mesh, "c")
    mesh.update("a", KEY, Operation("increment", (1,)))
    _keep_seal_from(mesh, "c")
    if [name for name in "bc" if mesh.replicas[name].succession.ledger.seals] != ["b"]:
        return ["the seal has not reached exactly one peer"]

    mesh.disks["a"] = original
    mesh.start("a")
    mesh.connect("a", "c")
    mesh.wait(*[1_000] * 20)
    views = {name: replica.read(KEY) for name, replica in mesh.replicas.items()}
    counts = {name: None if view is None else view.value() for name, view in views.items()}
    return [f"{name} reads {count}, not 111" for name, count in counts.items() if count != 111]


def _keep_seal_from(mesh: RestartingMesh, name: str) -> None:
    """Lets time pass. Once the run is sealed, the messages to this node are lost, but its links stay up."""
    for _ in range(10):
        mesh.now_ns += SECOND_NS
        for each in mesh.replicas:
            mesh.tick(each)
        while ways := [way for way, payloads in mesh.links.items() if payloads]:
            for source, target in ways:
                if target == name and mesh.replicas["a"].succession.ledger.seals:
                    mesh.links[source, target].clear()
                else:
                    mesh.deliver(source, target)
