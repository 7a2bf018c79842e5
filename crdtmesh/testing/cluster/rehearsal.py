"""Starts the cluster of a rehearsal, and pauses the work for systems that the test does not host."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.client.durable_calls import list_pages
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.in_process import polling
from crdtmesh.testing.cluster import settling
from crdtmesh.testing.cluster.backup import Backup
from crdtmesh.testing.cluster.deployment import Deployment
from crdtmesh.testing.cluster.simulation import Simulation, current
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import ListKeptCallsRequest

_PAGE_ROWS: Final = 10_000
_POLLS_PER_SEARCH: Final = 120
"""A poll takes a second that is simulated in full, or a jump. A search lists all work, so it is rare."""
_HOSTLESS_POLLS_MAX: Final = 600


class Rehearsal:
    """Work without a host is retried every five seconds. Unless it is paused, no day can be skipped."""

    def __init__(self, simulation: Simulation, deployment: Deployment, client_of: Callable[..., Client]) -> None:
        self._simulation = simulation
        self._deployment = deployment
        self._client_of = client_of
        self._paused: set[tuple[str, str]] = set()

    async def start(self, backup: Backup) -> None:
        """Starts only the nodes, because lifespans and overdue work must not run before the test has its fakes."""
        simulation = self._simulation
        simulation.is_rehearsal = True
        self._deployment.holds_hosts = True
        with simulation.watchdog.excused():  # a large backup loads for long, and none of the application's code runs
            await settling.start_all(simulation, self._deployment)
            await settling.at_node(simulation, simulation.names[0], backup.reclaim_stock)
            await self._update_pauses()
        current().spawn(self._watch())

    async def _watch(self) -> None:
        """Finds such work that handlers add, and systems that the test releases later."""
        polls = 0
        while polls < _HOSTLESS_POLLS_MAX or not self._deployment.holds_hosts:
            polls += 1
            with polling(), contextlib.suppress(CallError):
                await asyncio.sleep(1)
                if polls % _POLLS_PER_SEARCH == 0 or self._resumable():
                    await self._update_pauses()
        self._simulation.fail("no host has started; install your fakes, and then call `await cluster.recover()`")

    def _resumable(self) -> list[tuple[str, str]]:
        return sorted((system, actor) for system, actor in self._paused if system in self._deployment.hosted())

    async def _update_pauses(self) -> None:
        async with self._client_of(*self._simulation.names) as client:
            for target in self._resumable():
                await client.resume_calls(*target)
                self._paused.remove(target)
            for system, actor in sorted(await _actors_with_work(client) - self._paused):
                if system not in self._deployment.hosted():
                    self._simulation.findings.unhosted.add(system)
                    if (await client.pause_calls(system, actor)).has_changed:  # an operator's pause must stay
                        self._paused.add((system, actor))


async def _actors_with_work(client: Client) -> set[tuple[str, str]]:
    """Returns the system and name of each actor or template that has durable work or dead letters."""
    request = ListKeptCallsRequest(limit=_PAGE_ROWS)
    found: set[tuple[str, str]] = set()
    async for page in list_pages(client.unary, request, None):
        found.update((call.actor.system, call.actor.parent or call.actor.name) for call in page.calls)
    return found
