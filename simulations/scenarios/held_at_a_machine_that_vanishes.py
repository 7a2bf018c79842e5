"""A lock's holder knows all nodes, and the machine that it uses powers off without closing its connections.

Two of three voters are left, so the lock could be renewed. When the holder waited for the silent machine, and asked it
again, the lock had expired before its client knew that the machine was gone.
"""

import asyncio
import contextlib
import itertools
import random
from functools import partial
from typing import Final

from crdtmesh.sdk.errors import LockLost, LockTaken
from crdtmesh.sdk.handles.locks import TTL_S, Lock
from simulations.blackbox.simulated import SimulatedMesh
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run
from simulations.runs.stories import play

NODES: Final = 3


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    # Each node in turn: one of them also owns the lock's entry, which the others have to take over in time.
    return [failure for number in range(NODES) for failure in _vanish(number)]


def _vanish(number: int) -> list[str]:
    with contextlib.closing(Run(RunPlan(seed=1, nodes=NODES, faulty_ns=0))) as mesh:
        mesh.start()
        mesh.advance(10)
        return play(mesh, partial(_hold, mesh, mesh.cluster.names[number]))


async def _hold(mesh: Run, name: str, client: SimulatedMesh) -> list[str]:
    others = [client.state(each) for each in client.names if each != name]
    names, rng = (client.system, "stocktaking"), random.Random(1)
    try:
        async with Lock(client.state(name), None, names, rng=rng, place="anna", others=lambda: itertools.cycle(others)):
            await asyncio.sleep(1)
            mesh.cluster.switch_off(name)
            with contextlib.suppress(LockTaken):
                async with Lock(others[0], None, names, wait=1.5 * TTL_S, rng=rng, place="bert"):
                    return [f"{name} vanished, and bert got the lock that anna holds"]
    except LockLost as error:
        return [f"{name} vanished: {error}"]
    return []
