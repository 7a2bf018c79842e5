"""Spawning waits for a starting host, and until the linked nodes have the subscriptions of the instances."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from crdtmesh.edge import spawn_api
from crdtmesh.edge.access import Access
from crdtmesh.edge.spawn_api import SpawnApi
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import SpawnRefused
from crdtmesh.runtime.routing.peer_requests import SILENT_MS
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2
from tests.unit.crdtmesh.runtime.durable.messages.consumer_groups_helpers import consume, send
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import SHOP, listening
from tests.unit.crdtmesh.runtime.durable.messages.publishing_helpers import pair
from tests.unit.crdtmesh.runtime.mesh import CALLER, SYSTEM, Node, definition, run

pytestmark = pytest.mark.stand_in


class Engine:
    """A fake engine that knows no template until its host has connected."""

    def __init__(self, *, awaits_host: bool) -> None:
        instances = SimpleNamespace(kind=self.kind, spawnable=self.spawn, check_not_per_node=lambda *_, **__: None)
        self.runtime = SimpleNamespace(startup=SimpleNamespace(awaits_host=awaits_host), instances=instances)
        self.looks = 0

    def kind(self, _: Any) -> Kind | None:
        self.looks += 1
        return Kind.UNNAMED if self.looks >= 3 else None

    def woken(self) -> Engine:
        return self

    def spawn(self, *_: Any) -> list[Any]:
        if self.looks < 3:
            raise SpawnRefused("no such parent")
        return []

    async def committed(self) -> None:
        pass


@pytest.mark.parametrize(("awaits_host", "looks"), [(True, 3), (False, 0)])
async def test_instances_wait_only_for_a_starting_host(
    awaits_host: bool, looks: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(spawn_api, "HOST_PERIOD_S", 0.0)
    engine: Any = Engine(awaits_host=awaits_host)
    request = protocol_pb2.SpawnRequest(actors=[actor_pb2.ActorId(name="blue", system="s", parent="room")])
    spawned = await SpawnApi(engine, pending=None, access=Access("default")).spawn(request)
    assert (looks, awaits_host) == (engine.looks, spawned.failure is None)


class NodeEngine:
    """Serves as the engine and the pending calls of a hand-driven node. A request runs the mesh until its reply."""

    def __init__(self, node: Node, peer: Node | None = None) -> None:
        self.runtime, self.node, self.peer = node.runtime, node, peer

    def woken(self) -> Any:
        return self.runtime.at(self.node.now_ns, self.node.wall_ms)

    async def committed(self) -> None:
        self.node.flush()

    async def request(self, method: Any, *arguments: Any) -> Any:
        self.node.calls += 1
        method(CALLER, self.node.calls, *arguments)
        self.node.flush()
        while self.node.outcome(self.node.calls) is None:
            if self.peer is None:
                self.node.advance(50)
            else:
                run(50, self.node, self.peer)
        return self.node.reply(self.node.calls)


async def spawn_bills(engine: Any, *names: str) -> None:
    ids = [actor_pb2.ActorId(name=name, system=SYSTEM, parent="bills") for name in names]
    spawned = await SpawnApi(engine, engine, Access("default")).spawn(protocol_pb2.SpawnRequest(actors=ids))
    assert spawned.failure is None


async def test_message_published_at_another_node_right_after_a_spawn_reaches_the_instances() -> None:
    a, b = pair()
    host = a.connect(listening(kind=Kind.UNNAMED))
    b.connect(*SHOP)  # a node with a host keeps its lease, and so publishes at once
    run(3_000, a, b)
    began_ns = a.now_ns
    await spawn_bills(NodeEngine(a, b), "bills-1", "bills-2")
    assert a.now_ns - began_ns < SILENT_MS * 1_000_000
    b.reply(send(b, 1))
    assert [[("echo", 1), ("echo", 1)]] == consume([host], lambda: run(100, a, b))


async def test_spawn_waits_for_a_silent_peer_for_two_seconds_at_most() -> None:
    a, _ = pair()
    a.connect(listening(kind=Kind.UNNAMED))
    a.runtime.standing.peer_silent("b", is_silent=True)
    began_ns = a.now_ns
    await spawn_bills(NodeEngine(a), "bills-1")
    assert 2_000 <= (a.now_ns - began_ns) // 1_000_000 <= 2_200


def rooms(count: int) -> tuple[SpawnApi, protocol_pb2.SpawnRequest, Any]:
    """Returns an API, a request for many instances, and a function that counts those that exist."""
    node = Node()
    node.connect(definition(ActorAddress(SYSTEM, "room"), kind=Kind.UNNAMED))
    engine: Any = NodeEngine(node)
    ids = [actor_pb2.ActorId(name=f"room-{number}", system=SYSTEM, parent="room") for number in range(count)]

    def existing() -> int:
        return sum(node.runtime.instances.is_recorded(ActorAddress(SYSTEM, each.name, "room")) for each in ids)

    return SpawnApi(engine, engine, Access("default")), protocol_pb2.SpawnRequest(actors=ids), existing


async def test_large_request_lets_other_work_run_between_its_batches() -> None:
    api, request, existing = rooms(300)
    spawning, seen = asyncio.create_task(api.spawn(request)), set()
    while not spawning.done():
        seen.add(existing())
        await asyncio.sleep(0)
    assert spawning.result().failure is None
    assert [0, 128, 256, 300] == sorted({*seen, existing()})


async def test_large_request_with_a_wrong_last_instance_creates_none() -> None:
    api, request, existing = rooms(300)
    request.actors[-1].parent = "hall"
    failure = (await api.spawn(request)).failure
    assert "'hall' expected to be an actor" in failure.message
    assert "not_applied" == failure.outcome.name.lower()
    assert 0 == existing()
