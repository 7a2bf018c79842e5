"""Connects a test's page to the simulated nodes."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar, cast

from crdtmesh.node.node import Node
from crdtmesh.testing.cluster.simulation import Process, Simulation, current
from crdtmesh.testing.cluster.tasks import resolve
from crdtmesh.testing.pages import NodeLost

T = TypeVar("T")

_DIAL_S: Final = 1.0


class NodeSession:
    """One run of a simulated node; see `pages.Session`."""

    def __init__(self, process: Process, node: Node) -> None:
        self.calls = node.pages.calls
        self._process = process

    async def run(self, work: Callable[[], Awaitable[T]]) -> T:
        """Runs `work` in the node's process.

        Raises:
            NodeLost: that process has ended first.
        """
        process, done = self._process, current().create_future()
        if process.is_gone:
            raise NodeLost

        async def serve() -> None:
            try:
                resolve(done, await work())
            except Exception as error:
                resolve(done, error=error)

        def lost() -> None:
            resolve(done, error=NodeLost())

        task = process.spawn(serve())
        process.on_crash.append(lost)
        try:
            return cast("T", await done)
        finally:
            if not process.is_gone:
                process.on_crash.remove(lost)
                process.call_soon(task.cancel)


async def connect(simulation: Simulation, origin: str) -> NodeSession:
    """Returns the session of a page's origin, or of another node while the origin is down. Waits while all are."""
    while True:
        for name in (origin, *simulation.names):
            node, process = simulation.machines[name].node, simulation.processes.get(name)
            if node is not None and process is not None and not process.is_gone:
                return NodeSession(process, node)
        await asyncio.sleep(_DIAL_S)
