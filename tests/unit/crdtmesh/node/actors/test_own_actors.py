"""A node and the import of its own actors."""

from __future__ import annotations

import asyncio

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.node.actors import own_actors
from crdtmesh.node.actors.host_process import HostProcess
from crdtmesh.node.actors.own_actors import OwnActors
from tests.waits import HANG_S


@pytest.fixture
def actors(monkeypatch: pytest.MonkeyPatch) -> OwnActors:
    """Actors of a module whose import does not end."""

    async def tried(_: HostProcess) -> None:
        await asyncio.Event().wait()

    monkeypatch.setattr(HostProcess, "tried", tried)
    return OwnActors(NodeConfig(name="a", actors="shops:system"), on_refused=lambda: None)


async def test_a_node_goes_on_without_actors_whose_import_takes_too_long(
    actors: OwnActors, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(own_actors, "TIMEOUT_S", 0.001)
    async with asyncio.timeout(HANG_S):
        await actors.tried(is_stopping=lambda: False)


async def test_a_node_that_is_to_stop_does_not_wait_for_an_import(actors: OwnActors) -> None:
    stop_requested = asyncio.Event()
    trying = asyncio.create_task(actors.tried(is_stopping=stop_requested.is_set))
    await asyncio.sleep(0)
    stop_requested.set()
    actors.stopping()
    async with asyncio.timeout(HANG_S):
        await trying


async def test_turns_get_no_further_time_after_the_drain(actors: OwnActors, monkeypatch: pytest.MonkeyPatch) -> None:
    """A stopped container has only ten seconds, and the node has more to do after stopping the host."""
    had: list[float] = []

    async def stop(_: HostProcess, *, waited_s: float = 0.0) -> None:
        had.append(waited_s)

    monkeypatch.setattr(HostProcess, "stop", stop)
    await actors.stop()
    assert [0.0] == had, "without an earlier signal, turns get the whole stop timeout"
    actors.stopping()
    await asyncio.sleep(0.01)
    actors.stopping()  # a second signal
    await actors.stop()
    assert had[1] >= 0.01
