"""Runs the simulator's black-box clients against real nodes, through the SDK."""

from __future__ import annotations

import json
import os
import random
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from simulations.blackbox.clients import Invocation
from simulations.blackbox.promises import ALL, PROMISES, Clients, broken, chosen
from simulations.blackbox.record import Record, Request
from simulations.blackbox.workload import BlackBox
from simulations.runs.plan import BlackBoxPlan
from tests.hosts.actors import system
from tests.interop.released import ROOT, unpack

APPLICATION: Final = ("--actors", "tests.hosts.actors:system", "--system", system.name)
"""Arguments of a node that offers the actors."""

# Mean interval between calls of one kind, across all clients. All kinds together make about 40 calls per second.
PAUSE_NS_MEAN: Final = 133 * MILLISECOND_NS


@dataclass(frozen=True, slots=True)
class Crowd:
    """The black-box clients of a cell.

    Attributes:
        promises: the guarantees to check, named as in the simulator. Each has its own kind of client.
        clients: the number of clients of each kind. Each may have several calls in flight.
    """

    promises: str = ALL
    clients: int = 3


def brief_crowd() -> Crowd:
    """One client of each kind, and none for linearizable registers, because more clients take longer to end."""
    left_out = {Clients.SEATS, Clients.LOCKS}
    return Crowd(",".join(promise.name for promise in PROMISES if promise.clients not in left_out), clients=1)


def released(folder: Path, commit: str) -> dict[str, str]:
    """Unpacks a release, and returns the variables with which Python runs its nodes and the actors of these tests."""
    variables = unpack(folder, commit)
    return {**variables, "PYTHONPATH": os.pathsep.join((variables["PYTHONPATH"], str(ROOT)))}


class RealMesh:
    """Gives the black-box clients access to real nodes, with one SDK client per node."""

    def __init__(self, prefix: str, nodes: Mapping[str, Client]) -> None:
        self.system = system.name
        self.prefix = f"{prefix}-"
        self.names: Sequence[str] = tuple(sorted(nodes))
        self._nodes = nodes

    def now_ns(self) -> int:
        """Time that all clients share."""
        return time.monotonic_ns()

    def state(self, node: str) -> StateClient:
        """The SDK's client of a node's state."""
        return self._nodes[node].state

    async def invoke(self, node: str, actor: ActorRef, call: Invocation) -> Any:
        """Calls an actor at a node. For a delayed call, the reply only confirms that the call is stored."""
        client, name = self._nodes[node], (actor.system, actor.name, call.action, call.argument)
        if call.delay_s:
            return await client.send(*name, parent=actor.parent, timeout=call.timeout_s, delay=call.delay_s)
        return await client.invoke(*name, parent=actor.parent, timeout=call.timeout_s, operation_id=call.operation_id)

    def on_completed(self, request: Request) -> None:
        """Does nothing, because only the simulator observes call outcomes."""


class Callers:
    """The black-box clients of one cell.

    Args:
        cell: the cell's name, which keeps its actors apart from those of other cells.
        nodes: a client for each node.
        seed: determines their requests.
        crowd: the kinds and number of clients.
    """

    def __init__(self, cell: str, nodes: Mapping[str, Client], seed: int, crowd: Crowd) -> None:
        self.record = Record(nodes=len(nodes))
        self._promises = tuple(chosen(crowd.promises))
        plan = BlackBoxPlan(
            promises=self._promises,
            clients=crowd.clients,
            think_ns_mean=PAUSE_NS_MEAN * crowd.clients,
            timeout_s_max=8.0,
            later_s_max=2.0,
        )
        self._work = BlackBox(
            plan,
            RealMesh(cell, nodes),
            self.record,
            stream=lambda kind, number: random.Random(f"{seed}:{cell}:{kind}:{number}"),
        )

    async def work(self) -> list[str]:
        """Makes calls until `stop`, reads the final states, and returns the broken guarantees."""
        await self._work.work()
        return broken(self.record, self._promises)

    def write(self, path: Path) -> None:
        """Writes one JSON line per call, with wall-clock times that match the logs, to debug a failed cell."""
        ahead_ns = time.time_ns() - time.monotonic_ns()
        with path.open("w") as lines:
            for request in self.record.requests:
                fields = asdict(request)
                for name in ("began", "ended"):
                    at = datetime.fromtimestamp((fields.pop(f"{name}_ns") + ahead_ns) / 1e9, tz=UTC)
                    fields[name] = at.isoformat(timespec="milliseconds")
                lines.write(json.dumps(fields) + "\n")

    def stop(self) -> None:
        """Signals that the faults have ended."""
        self._work.stop()
