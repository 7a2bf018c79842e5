"""An opaque actor runs on one node, can be called through any node, and keeps its state after a failover."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from typing import Any

import pytest

from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.entries.entry_changes import changes_of
from crdtmesh.sdk.errors import CallError, UnknownAction, UnknownActor
from tests.e2e.actors import Goods
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted, linked, voting

# A state that is replaced sooner than this is not kept as a revision.
REVISION_INTERVAL_S = 2.1
# Ten such states exceed the size limit of one message.
LARGE_BYTES = 2_900_000


async def test_an_opaque_actor_outlives_its_node_with_its_state_and_its_schedule(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    b, c = await asyncio.gather(nodes.start("b", join=a, actors=True), nodes.start("c", join=a, actors=True))
    trio = [a, b, c]
    assert await eventually(lambda: linked(trio))
    assert await eventually(lambda: voting(trio))
    assert await eventually(lambda: hosted(trio))

    answers = [await _call(node.grpc, "put", node.name) for node in trio]
    assert [["a"], ["a", "b"], ["a", "b", "c"]] == [answer.items for answer in answers]
    (pid,) = {answer.node for answer in answers}
    (owner,) = [node for node in trio if node.pid == pid]
    others = [node for node in trio if node is not owner]

    async with Client(others[0].grpc) as client:
        await client.send("test", "cart", "put", "later", delay=4.0)
    await owner.kill()

    taken: Any = await eventually(lambda: _answered(others[0].grpc), timeout_s=30.0)
    assert ["a", "b", "c"] == taken.items[:3]

    async def kept() -> bool:
        return "later" in (await _call(others[1].grpc, "show")).items

    assert await eventually(kept, timeout_s=20.0)
    after = await _call(others[1].grpc, "put", "after")
    assert after.node in {node.pid for node in others}


async def test_paused_node_does_not_undo_the_writes_of_other_nodes_to_its_actor(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    b, c = await asyncio.gather(nodes.start("b", join=a, actors=True), nodes.start("c", join=a, actors=True))
    trio = [a, b, c]
    assert await eventually(lambda: linked(trio))
    assert await eventually(lambda: voting(trio))
    assert await eventually(lambda: hosted(trio))
    pid = (await _call(a.grpc, "put", "before")).node
    (owner,) = [node for node in trio if node.pid == pid]
    (other, _) = [node for node in trio if node is not owner]

    owner.signal(signal.SIGSTOP)
    assert await eventually(lambda: _answered(other.grpc), timeout_s=30.0)
    for number in range(5):
        await _call(other.grpc, "put", str(number))
    owner.signal(signal.SIGCONT)

    async def puts() -> Goods | None:
        try:
            return await _call(owner.grpc, "put", "after")
        except CallError:
            return None

    assert await eventually(puts)
    items = (await _call(other.grpc, "show")).items
    assert ["before", *map(str, range(5))] == items[:6]
    # The item may appear several times if the first attempts had an unknown outcome.
    assert {"after"} == set(items[6:])


async def test_an_instance_broadcasts_and_pipes_to_other_nodes_until_it_is_deleted(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))
    assert await eventually(lambda: hosted([a]))

    async with Client(b.grpc) as client:
        await client.spawn("test", "mary", parent="basket")
        await client.invoke("test", "mary", "put", "milk")
        assert 1 == await client.invoke("test", "mary", "check_out", "till")

        async def sold() -> bool:
            entry = await client.state.get("test", "sales")
            return entry is not None and ("milk",) == entry.value

        assert await eventually(sold)

        assert [True, True] == await client.delete("test", "mary", "sales")
        assert [False] == await client.delete("test", "mary")
        with pytest.raises(UnknownActor):
            await client.invoke("test", "mary", "show")
        assert Goods() == await client.invoke("test", "mary", "show", parent="basket", returns=Goods)


async def test_an_instance_starts_from_an_earlier_state_once(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    assert await eventually(lambda: hosted([a]))

    async with Client(a.grpc) as client:
        await client.spawn("test", "mary", parent="basket")
        await client.invoke("test", "mary", "put", "milk")
        await asyncio.sleep(REVISION_INTERVAL_S)
        await client.invoke("test", "mary", "put", "bread")
        key = state_key(ActorAddress("test", "mary", "basket"))
        told = await changes_of(client.unary, ("test", key, "LWWRegister"), 0, None)
        assert [1] == [number for number, _ in told.revisions]
        assert ["put", "put"] == [change.action for change in told.changes]
        await client.spawn("test", "mary", parent="basket", revision=1)
        assert ["milk"] == (await client.invoke("test", "mary", "show", returns=Goods)).items
        await client.invoke("test", "mary", "put", "salt")

        with pytest.raises(CallError, match="revision 9 is not kept"):
            await client.spawn("test", "mary", parent="basket", revision=9)
        assert ["milk", "salt"] == (await client.invoke("test", "mary", "show", returns=Goods)).items


async def test_instance_is_not_spawned_under_the_name_of_another_actor(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    assert await eventually(lambda: hosted([a]))

    async with Client(a.grpc) as client:
        with pytest.raises(CallError, match="test/echo is an actor of its own already"):
            await client.spawn("test", "mary", "echo", parent="basket")
        with pytest.raises(UnknownActor):
            await client.invoke("test", "mary", "show")


@pytest.mark.long
async def test_large_states_are_restored_concurrently_and_on_another_node(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    names = [f"basket-{number}" for number in range(10)]
    large = "x" * LARGE_BYTES
    assert await eventually(lambda: hosted([a]))
    async with Client(a.grpc, timeout=30) as client:
        await client.spawn("test", *names, parent="basket")
        for name in names:
            await client.invoke("test", name, "put", large)
            assert [True] == await client.stop("test", name)  # before it is passivated for being idle
        assert [False] * len(names) == await client.stop("test", *names)
        found = await asyncio.gather(*(client.invoke("test", name, "show", returns=Goods) for name in names))
        assert all([large] == goods.items for goods in found)

    b = await nodes.start("b", join=a, actors=True)
    assert await eventually(lambda: linked([a, b]))
    async with Client(b.grpc, timeout=30) as client:

        async def sizes() -> list[int]:
            return [
                len(str(entry.value)) async for entry in client.state.list("test") if entry.type_name == "LWWRegister"
            ]

        async def has_all() -> bool:
            return len(names) == sum(size >= LARGE_BYTES for size in await sizes())

        assert await eventually(has_all, timeout_s=30)


async def test_answers_of_an_actor_are_watched_from_any_node(nodes: Nodes) -> None:
    a = await nodes.start("a", actors=True)
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))
    assert await eventually(lambda: hosted([a]))

    async with Client(a.grpc) as writer, Client(b.grpc) as reader:
        await writer.invoke("test", "cart", "put", "milk")
        async with (
            asyncio.timeout(20),
            contextlib.aclosing(reader.answers("test", "cart", "show", returns=Goods)) as answers,
        ):
            assert ["milk"] == (await anext(answers)).items
            await writer.invoke("test", "cart", "put", "bread")
            assert ["milk", "bread"] == (await anext(answers)).items
        async with asyncio.timeout(20), contextlib.aclosing(reader.answers("test", "cart", "shw")) as answers:
            with pytest.raises(UnknownAction):
                await anext(answers)


async def _call(address: str, action: str, argument: Any = None) -> Goods:
    async with Client(address) as client:
        return await client.invoke("test", "cart", action, argument, returns=Goods)


async def _answered(address: str) -> Goods | None:
    """Returns the state after another node has taken over the actor."""
    try:
        return await _call(address, "show")
    except CallError:
        return None
