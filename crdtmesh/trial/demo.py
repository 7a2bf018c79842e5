"""A scripted trial: under load, one node is partitioned and another is killed, and then all nodes are compared."""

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
    """The result of the demo.

    Attributes:
        lost: one line for each way in which the final state contradicts the replies that clients got.
        convergence_s: time from the last call until all nodes held equal bytes.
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
    def has_passed(self) -> bool:
        """Whether the nodes converged and the final state agrees with all replies."""
        return self.converged and not self.lost

    def line(self) -> dict[str, Any]:
        """The last line of `--format json`."""
        return {**asdict(self), "lost": len(self.lost), "convergence_s": round(self.convergence_s, 3)}


async def run(folder: Path, *, seconds: float, seed: int, say: Callable[[str], None], is_watched: bool) -> Verdict:
    """Starts the nodes, injects the faults and compares the results. Always stops the nodes.

    Args:
        folder: the directory for data and logs.
        seconds: how long the load runs.
        seed: seed for the clients' random calls.
        say: prints a progress line.
        is_watched: whether to print the nodes' status once a second.

    Raises:
        StartError: a node did not start, or the nodes did not find each other.
    """
    say(f"starting {NODES} nodes on this machine")
    mesh = Supervisor(folder, NODES, random.Random(seed))  # noqa: S311 - only chooses the calls of the load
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
            await asyncio.sleep(POLL_S)  # each poll makes the nodes compute a digest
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
