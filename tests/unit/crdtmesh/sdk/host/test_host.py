"""A host's life cycle: registration, reconnection and shutdown."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk import Context, Host, PNCounter, System, action
from crdtmesh.sdk.errors import DefinitionError, RegistrationRefused
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from tests.unit.crdtmesh.sdk.host_double import bind, gates, running, system

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node


async def test_registration_names_actors_actions_and_state_types(node: Node) -> None:
    async with running(node) as host:
        actors = host.registration.actor_system.registry.actors
        assert "shops" == host.registration.actor_system.name
        assert {"list", "stock", "echo"} == set(actors)
        assert "crdtmesh.v1.ORSet" == actors["list"].settings.state_type
        assert not actors["echo"].settings.stateful
        assert ["sell"] == [item.name for item in actors["stock"].actions]


async def test_stop_finishes_the_turns_that_run(node: Node) -> None:
    async with running(node) as host:
        gates["milk"] = asyncio.Event()
        slow, queued = await host.send(("list", "add_slowly", "milk"), ("list", "members", ...))
        await host.call("echo", "say", "here")
        host.host.stop()
        gates["milk"].set()
        assert (["bread", "milk"], [("add", "milk")]) == await host.answer(slow)
        assert (["bread", "milk"], []) == await host.answer(queued)


async def test_turn_in_flight_when_the_host_stops_is_still_run(node: Node) -> None:
    async with running(node) as host:
        host.stream.lets_go = False
        host.host.stop()
        assert (await host.stream.next()).leaving
        assert ("late", []) == await host.call("echo", "say", "late")
        await host.stream.send(pb.TurnBatch(left=True))


async def test_turn_can_be_cancelled_after_the_host_has_left(node: Node) -> None:
    async with running(node) as host:
        gates["never"] = asyncio.Event()
        (idle,) = await host.send(("list", "add_slowly", "never"))
        await host.call("echo", "say", "here")
        host.stream.lets_go = False
        host.host.stop()
        assert (await host.stream.next()).leaving
        await host.stream.send(pb.TurnBatch(left=True))
        await host.stream.send(pb.TurnBatch(cancelled=[idle]))
        assert [idle] == [failure.turn for failure in (await host.stream.next()).failures]


async def test_host_comes_back_and_starts_from_the_node_s_state(node: Node) -> None:
    async with running(node) as host:
        await host.call("list", "add", "milk")
        gates["never"] = asyncio.Event()
        await host.send(("list", "add_slowly", "never"))  # this gate is never opened
        host.stream.close()
        stream, registration = await node.accept_host()
        await bind(stream)
        host.stream = stream
        assert "shops" == registration.actor_system.name
        assert (["bread"], []) == await host.call("list", "members")


async def test_host_reconnects_after_the_node_violates_the_protocol(node: Node) -> None:
    async with running(node) as host:
        await host.stream.send(pb.TurnBatch(turn=[1], actor=[77], action=[1]))
        stream, _ = await node.accept_host()
        host.stream.close()
        await bind(stream)
        host.stream = stream
        assert ("x", []) == await host.call("echo", "say", "x")


async def test_refused_registration_ends_the_host(node: Node) -> None:
    node.refusal = "stock is a PNCounter elsewhere"
    task = asyncio.create_task(Host(system(), node.address).run())
    stream, _ = await node.accept_host()
    with pytest.raises(RegistrationRefused, match="stock is a PNCounter elsewhere"):
        await task
    stream.close()


async def test_host_waits_for_a_node_that_is_not_there_yet(node: Node) -> None:
    await node.stop()
    host = Host(system(), node.address)
    task = asyncio.create_task(host.run())
    await asyncio.sleep(0)
    await node.start()
    stream, _ = await node.accept_host()
    host.stop()
    assert (await stream.next()).leaving
    assert await stream.next() is None
    stream.close()
    await task


async def test_class_that_cannot_be_instantiated_stops_the_host(node: Node) -> None:
    broken = System("broken")

    @broken.actor("a")
    class Broken:
        def __init__(self) -> None:
            raise OSError("no such camera")

        @action
        def say(self, ctx: Context) -> None: ...

    with pytest.raises(DefinitionError, match="no such camera"):
        await Host(broken, node.address).run()


def test_operations_are_the_project_s_own() -> None:
    counter = PNCounter(3)
    counter.increment()
    assert [Operation("increment", (1,))] == counter.pending
