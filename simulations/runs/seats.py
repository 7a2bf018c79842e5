"""What the scenarios about new nodes ask for: a seat, that one person has at a time."""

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
    """Asks a node for the seat: whether it was given, and whose it is; or the code of the error."""
    return take_at_once(mesh, {name: person}, expected)[0]


def take_at_once(mesh: Run, people: Mapping[str, str], expected: str | None = None) -> list[Any]:
    """The same of several nodes at the same moment, each for one person."""

    async def ask(client: SimulatedMesh, name: str, person: str) -> Any:
        try:
            written = await client.state(name).compare_and_set(client.system, SEAT, expected, person, timeout=TIMEOUT_S)
        except CallError as error:
            return error.code
        return written.applied, written.value

    async def ask_all(client: SimulatedMesh) -> list[Any]:
        return await asyncio.gather(*(ask(client, name, person) for name, person in people.items()))

    return play(mesh, ask_all)
