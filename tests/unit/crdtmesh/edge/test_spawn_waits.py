"""Spawning instances while the node's own host is still starting."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from crdtmesh.edge import spawn_api
from crdtmesh.edge.access import Access
from crdtmesh.edge.spawn_api import SpawnApi
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import SpawnRefused
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2


class Engine:
    """A fake engine that knows no template until its host has connected."""

    def __init__(self, *, awaits_host: bool) -> None:
        self.runtime = SimpleNamespace(awaits_host=awaits_host, instances=SimpleNamespace(kind=self.kind))
        self.looks = 0

    def kind(self, _: Any) -> Kind | None:
        self.looks += 1
        return Kind.UNNAMED if self.looks >= 3 else None

    def woken(self) -> Engine:
        return self

    def spawn(self, _: Any) -> None:
        if self.looks < 3:
            raise SpawnRefused("no such parent")

    async def committed(self) -> None:
        pass


@pytest.mark.stand_in
@pytest.mark.parametrize(("awaits_host", "looks"), [(True, 3), (False, 0)])
async def test_instances_wait_only_for_a_starting_host(
    awaits_host: bool, looks: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(spawn_api, "HOST_PERIOD_S", 0.0)
    engine: Any = Engine(awaits_host=awaits_host)
    request = protocol_pb2.SpawnRequest(actors=[actor_pb2.ActorId(name="blue", system="s", parent="room")])
    spawned = await SpawnApi(engine, pending=None, access=Access("default")).spawn(request)
    assert (looks, awaits_host) == (engine.looks, spawned.failure is None)
