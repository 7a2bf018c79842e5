"""The scripted run of a trial cluster: under load one node is cut off and one killed, and then all are compared."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from crdtmesh.errors import MeshError
from crdtmesh.trial.application import SYSTEM
from crdtmesh.trial.supervisor import Supervisor

NODES: Final = 3
CUT: Final = "west"
KILLED: Final = "south"
DOWN_S: Final = 3.0
CONVERGE_TIMEOUT_S: Final = 60.0
POLL_S: Final = 0.05


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """How the demo ended.

    Attributes:
        lost: the promises to clients that the final state breaks, one line each.
        convergence_s: from the last call until all nodes held equal bytes.
    """

    nodes: int
    calls: int
    acknowledged: int
    unknown: int
    refused: int
    lost: tuple[str, ...]
    converged: bool
    convergence_s: float
    restarted: int

    @property
    def is_kept(self) -> bool:
        """Whether every promise was kept."""
        return self.converged and not self.lost

    def line(self) -> dict[str, Any]:
        """The last line of `--format json`."""
        return {**asdict(self), "lost": len(self.lost), "convergence_s": round(self.convergence_s, 3)}


async def run(folder: Path, *, seconds: float, seed: int, say: Callable[[str], None], is_watched: bool) -> Verdict:
    """Starts, disturbs, compares, and stops all nodes in any case.

    Args:
        folder: data and logs go there.
        seconds: how long the clients call.
        seed: of the clients' random calls.
        say: takes a line for each event.
        is_watched: whether to say once a second how the nodes do.

    Raises:
        StartError: a node did not start, or they did not find each other.
    """
    say(f"starting {NODES} nodes on this machine")
    mesh = Supervisor(folder, NODES, random.Random(seed))  # noqa: S311 - draws what is sold, hides nothing
    async with mesh.started():
        say("all nodes are linked")
        await mesh.load.switch(is_on=True)
        watch = asyncio.create_task(_watch(mesh, say)) if is_watched else None
        try:
            await asyncio.gather(_break_and_heal(mesh, seconds, say), asyncio.sleep(seconds))
        finally:
            if watch is not None:
                watch.cancel()
        await mesh.load.switch(is_on=False)
        say("the clients have stopped calling; waiting until all nodes hold equal bytes")
        began_s = time.monotonic()
        while not (converged := await _is_equal(mesh)) and time.monotonic() < began_s + CONVERGE_TIMEOUT_S:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)  # each question costs the nodes a digest
        convergence_s = time.monotonic() - began_s
        lost = [line for name in mesh.clients for line in await mesh.load.lost_at(name)]
        ledger = mesh.load.ledger
        return Verdict(
            nodes=NODES,
            calls=ledger.calls,
            **ledger.outcomes,
            lost=tuple(dict.fromkeys(lost)),
            converged=converged,
            convergence_s=convergence_s,
            restarted=1,
        )


async def _break_and_heal(mesh: Supervisor, seconds: float, say: Callable[[str], None]) -> None:
    cluster = mesh.cluster
    await asyncio.sleep(seconds * 0.1)
    cluster.set_cables_of(CUT, is_cut=True)
    say(f"partitioned {CUT}; all clients keep calling")
    await asyncio.sleep(seconds * 0.2)
    cluster.set_cables_of(CUT, is_cut=False)
    say(f"reconnected {CUT}")
    await asyncio.sleep(seconds * 0.1)
    await cluster.nodes[KILLED].end(kindly=False)
    say(f"killed {KILLED} (SIGKILL); its clients can't call, the others go on")
    await asyncio.sleep(min(DOWN_S, seconds * 0.2))
    await cluster.start_node(KILLED)
    say(f"restarted {KILLED} with its data")


async def _watch(mesh: Supervisor, say: Callable[[str], None]) -> None:
    before = mesh.load.calls.copy()
    while True:
        await asyncio.sleep(1.0)
        now = mesh.load.calls.copy()
        nodes = [
            f"{name}: {node.condition}, {now[name] - before[name]} calls/s" for name, node in mesh.cluster.nodes.items()
        ]
        say(f"  {' | '.join(nodes)}; {mesh.load.ledger.outcomes['unknown']} unknown so far")
        before = now


async def _is_equal(mesh: Supervisor) -> bool:
    try:
        found = [await client.status(digests=True) for client in mesh.clients.values()]
    except MeshError:
        return False
    digests = [system.digest for status in found for system in status.systems if system.system == SYSTEM]
    return len(digests) == NODES and len(set(digests)) == 1
