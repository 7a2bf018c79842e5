"""Checking, deploying and rolling back a release, and a release that fails."""

import asyncio
import json

from crdtmesh.sdk import Client
from tests.e2e.calls.releases_helpers import get, warning
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.releases import deploy, named
from tests.e2e.watch import status


async def check(node, release):
    """Returns the exit code of `actors check`, and the problem and actor of each finding."""
    ran = await crdtmesh("actors", "check", named(release), "--format", "json", endpoint=node.grpc)
    assert ran.out, ran.err
    return ran.code, {(each["problem"], each["actor"]) for each in json.loads(ran.out)["findings"]}


async def test_renamed_actor_keeps_its_data_and_the_check_predicts_what_a_rollback_cannot_read(nodes):
    node = await nodes.start("a", "--actors", named("first"))
    async with Client(node.grpc) as client:
        await client.invoke("shop", "ann", "add", {"number": 1}, parent="basket")
        await client.invoke("shop", "log", "record", "opened")
        assert (0, set()) == await check(node, "third")
        assert [] == await client.instances("shop", parent="cart")
        code, found = await check(node, "refused")
        assert 1 == code
        assert found >= {("refused", ""), ("unreadable_state", "log"), ("undeclared", "basket")}
        ran = await crdtmesh("actors", "check", named("refused"), "--ignore", "total", endpoint=node.grpc)
        assert "error: shop/basket, instance 'ann': it has state, but the release lacks the actor" in ran.out
        assert "shop/total" not in ran.out

    await deploy(node, "third")
    async with Client(node.grpc) as client:
        await client.invoke("shop", "ann", "put", {"number": 2}, parent="cart")
        assert [1, 2] == (await client.state.get("shop", "ann", parent="cart")).value["sold"]
        assert 2 == len([event async for event in client.history("shop", "ann", parent="cart")])
        assert ["ann"] == [each.name for each in await client.instances("shop", parent="cart")]
        assert "cart" in [each.name for each in await client.actors("shop")]
        assert {"a": None} == await client.everywhere("shop", "printer", "print", {"number": 1})
        await client.send("shop", "bob", "put", {"number": 3, "is_gift": True}, parent="cart", delay=3_600)
        code, found = await check(node, "first")
        assert 1 == code
        assert found >= {("unreadable_state", "basket"), ("unreadable_work", "basket")}

    await deploy(node, "first")
    async with Client(node.grpc) as client:
        await client.send("shop", "ann", "put", {"number": 4}, parent="cart", delay=0)
        assert await eventually(lambda: warning(node, "a later release has migrated the state"))


async def test_member_whose_application_does_not_start_is_not_ready_but_serves_its_state(nodes):
    a = await nodes.start("a", "--actors", named("first"))
    b = await nodes.start("b", "--actors", named("first"), join=a)

    async def has_two_voters():
        return len((await status(b)).majority.voters) == 2

    async with Client(b.grpc) as client:
        await client.invoke("shop", "log", "record", "opened")
    assert await eventually(has_two_voters)
    assert 200 == (await asyncio.to_thread(get, b, "/health/ready"))[0]

    await deploy(b, "missing")
    assert await warning(b, f"the application {named('missing')} is not running")
    assert 503 == (await asyncio.to_thread(get, b, "/health/ready"))[0]
    assert "crdtmesh_application_down 1" in (await asyncio.to_thread(get, b, "/metrics"))[1]
    async with Client(b.grpc) as client:
        assert {"opened"} == set((await client.state.get("shop", "log")).value)
