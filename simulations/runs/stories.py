"""Runs an SDK client coroutine (a story) in a scenario, advancing virtual time until it finishes."""

import asyncio
import random
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from crdtmesh.testing.cluster.world.clocks import MachineClock
from crdtmesh.testing.cluster.world.loop import VirtualLoop
from simulations.blackbox.simulated import SimulatedMesh
from simulations.runs.run import Run

T = TypeVar("T")


def first_staged(attempt: Callable[[int], list[str] | None]) -> list[str]:
    """Returns the violations of the first seed that produces a scenario's race. `attempt` returns None for the others.

    A fixed seed would lose the race whenever a change of the code shifts the random draws.
    """
    for seed in range(1, 21):
        if (violations := attempt(seed)) is not None:
            return violations
    raise AssertionError("no seed produced the situation that the scenario tests")


def play(mesh: Run, story: Callable[[SimulatedMesh], Coroutine[Any, Any, T]]) -> T:
    """Runs a story in its own process and returns its result, or raises its exception."""
    loop = VirtualLoop(  # type: ignore[abstract]  # it has what production uses
        "clients",
        scheduler=mesh.scheduler,
        clock=MachineClock(mesh.scheduler),
        rng=random.Random(1),
        failed=mesh.cluster.failed,
    )
    client = SimulatedMesh(mesh.cluster, loop, scheduler=mesh.scheduler, trace=mesh.trace)
    begun: list[asyncio.Task[T]] = []
    loop.call_soon(lambda: begun.append(loop.create_task(story(client))))
    while not (begun and begun[0].done()):
        mesh.advance(0.05)
    loop.kill()
    return begun[0].result()
