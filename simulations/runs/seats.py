"""Compare-and-set on a seat (a linearizable register that names its holder), for the scenarios about new nodes."""

import asyncio
from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.sdk.errors import CallError
from simulations.blackbox.simulated import SimulatedMesh
from simulations.runs.run import Run
from simulations.runs.stories import play

SEAT: Final = "seat"
TIMEOUT_S: Final = 5.0


def take(mesh: Run, name: str, expected: str | None, person: str) -> Any:
    """Requests the seat at a node. Returns whether it was granted and who holds it, or the error code."""
    return take_at_once(mesh, {name: person}, expected)[0]


def take_at_once(mesh: Run, people: Mapping[str, str], expected: str | None = None) -> list[Any]:
    """Requests the seat at several nodes at once, each for one person. Returns the results as `take` does."""

    async def take_seat(client: SimulatedMesh, name: str, person: str) -> Any:
        try:
            written = await client.state(name).compare_and_set(client.system, SEAT, expected, person, timeout=TIMEOUT_S)
        except CallError as error:
            return error.code
        return written.applied, written.value

    async def ask_all(client: SimulatedMesh) -> list[Any]:
        return await asyncio.gather(*(take_seat(client, name, person) for name, person in people.items()))

    return play(mesh, ask_all)
