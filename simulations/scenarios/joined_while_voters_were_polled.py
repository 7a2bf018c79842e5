"""A partitioned voter extends a basket's TTL, and a node joins while the other voters poll to expire it.

The poll waited for as many responses as there were voters at its start. The new voter's response replaced the
partitioned voter's, and the basket was removed although its TTL had been extended by an hour.
"""

import contextlib
from functools import partial
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from simulations.blackbox.simulated import SimulatedMesh
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.stories import play
from simulations.world.partitions import around

KEY: Final = "basket"
LIFE_S: Final = 2.0
# By then the poll has started, and the link to the partitioned voter has not timed out.
JOINS_AFTER_S: Final = 3.0


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with contextlib.closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        mesh.advance(12)
        first, away, _ = cluster.names
        play(mesh, partial(_update, first, [Operation("add", ("milk",))], LIFE_S))
        mesh.advance(1)
        paths = around(away, cluster.names)
        cluster.network.cut(paths)
        play(mesh, partial(_update, away, [], 3600.0))
        mesh.advance(JOINS_AFTER_S)
        joined = cluster.join()
        assert joined is not None
        paths += (more := around(away, [away, joined]))
        cluster.network.cut(more)
        mesh.advance(15)
        cluster.network.heal(paths)
        mesh.advance(15)
        return [f"{name} has {held}" for name in cluster.names if (held := play(mesh, partial(_get, name))) != ["milk"]]


async def _update(name: str, operations: list[Operation], ttl_s: float, client: SimulatedMesh) -> None:
    await client.state(name).update(client.system, KEY, "ORSet", operations, ttl=ttl_s)


async def _get(name: str, client: SimulatedMesh) -> list[Any]:
    entry: Any = await client.state(name).get(client.system, KEY, "ORSet")
    return [] if entry is None else [*entry.value]
