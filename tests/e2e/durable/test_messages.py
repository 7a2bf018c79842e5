"""Durable messages and named subscriptions, across real nodes."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import Forbidden
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.wire.payloads import UnreadableAnswer
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, Trio, start_trio


@pytest.mark.long
async def test_named_subscription_keeps_messages_while_it_has_no_reader(trio: Trio) -> None:
    async with Client(trio.a.grpc) as a, Client(trio.b.grpc) as b, Client(trio.c.grpc) as c:
        async with contextlib.aclosing(b.subscribe("test", "orders", name="billing")) as messages:
            first = asyncio.ensure_future(anext(messages))

            async def has_begun() -> bool:
                await a.publish("test", "orders", 0, keep=True)
                return first.done()

            assert await eventually(has_begun)
            await first.result().accept()
        for number in range(1, 300):
            await a.publish("test", "orders", number, keep=True)
        came = []
        async with contextlib.aclosing(c.subscribe("test", "orders", name="billing")) as messages:
            async for message in messages:
                if message.value == 0:  # left over from the messages sent until the subscription started
                    await message.accept()
                    continue
                if message.value == 7 and 7 not in came:
                    await message.reject("later \ud83d")  # half an emoji
                else:
                    await message.accept()
                came.append(message.value)
                if len(came) == 300:
                    break
        assert [*range(1, 300)] == sorted({*came})
        assert 2 == came.count(7)
        assert await a.unsubscribe("test", "orders", "billing")
        assert not await a.unsubscribe("test", "orders", "billing")


async def test_messages_and_calls_wait_for_a_starting_node(nodes: Nodes) -> None:
    node = await nodes.start("a", actors=True)
    await node.stop()
    starting = asyncio.create_task(node.start())
    async with (
        Client(node.grpc, timeout=30) as client,
        contextlib.aclosing(client.subscribe("test", "orders", name="billing")) as messages,
    ):
        first = asyncio.ensure_future(anext(messages))
        everywhere = asyncio.ensure_future(client.everywhere("test", "echo", "echo", "early"))
        await client.publish("test", "orders", 1, keep=True)
        assert "early" == await client.invoke("test", "echo", "echo", "early")

        async def has_begun() -> bool:  # the reader's request, which creates the subscription, may arrive last
            await client.publish("test", "orders", 2, keep=True)
            return first.done()

        assert await eventually(has_begun)
        await first.result().accept()
        assert {"a": "early"} == await everywhere
    await starting


async def test_publishing_needs_permission_to_call_the_subscribed_action(nodes: Nodes) -> None:
    folder = nodes.folder / "identity" / "policies"
    folder.mkdir(parents=True)
    (folder / "one.policy").write_text("type: deny\nactions: receive\ntarget_actors: billing@orders\n")
    node = await nodes.start("a", "--identity-dir", str(folder.parent))
    async with Client(node.grpc) as client:
        await client.publish("test", "orders", 1)
        async with contextlib.aclosing(client.subscribe("test", "orders", name="billing")) as messages:
            first = asyncio.ensure_future(anext(messages))

            async def is_refused() -> bool:
                try:
                    await client.publish("test", "orders", 2, keep=True)
                except Forbidden:
                    return True
                return False

            assert await eventually(is_refused)
            first.cancel()
            await asyncio.wait([first])


async def test_command_line_creates_a_subscription_publishes_and_reads(trio: Trio) -> None:
    billing = ("test/parcels", "billing")
    assert "created\n" == (await crdtmesh("subscriptions", "create", *billing, endpoint=trio.a.grpc)).out
    assert "published\n" == (await crdtmesh("publish", billing[0], '{"n": 7}', "--keep", endpoint=trio.b.grpc)).out
    read = await crdtmesh("subscriptions", "read", *billing, "--count", "1", "--format", "json", endpoint=trio.c.grpc)
    assert {"n": 7} == read.json()["value"]
    deletions = [await crdtmesh("subscriptions", "delete", *billing, endpoint=trio.a.grpc) for _ in range(2)]
    assert [0, 1] == [ran.code for ran in deletions]


async def test_unreadable_message_is_rejected_and_does_not_block_later_messages(trio: Trio) -> None:
    async with Client(trio.a.grpc) as client:
        await client.create_subscription("test", "numbers", "sums")
        for value in ("seven", 8):
            await client.publish("test", "numbers", value, keep=True)
        with pytest.raises(UnreadableAnswer):
            await anext(client.subscribe("test", "numbers", name="sums", returns=int))
        async with contextlib.aclosing(client.subscribe("test", "numbers", name="sums", returns=int)) as messages:
            assert 8 == (await anext(messages)).value
        await client.unsubscribe("test", "numbers", "sums")


async def test_schedule_that_replaces_another_says_so(trio: Trio) -> None:
    invoke = ("invoke", "test/echo", "echo", "--cron", "CRON_TZ=Asia/Tokyo 0 6 ? * SAT-SUN", "--format", "json")
    ran = [await crdtmesh(*invoke, argument, endpoint=trio.a.grpc) for argument in ("sales", "sales", "finance")]
    assert [False, False, True] == [each.json()["replaced"] for each in ran]
    assert ("", "Asia/Tokyo") == (ran[1].err, ran[1].json()["zone"])
    assert "replaced a schedule" in ran[2].err
    async with Client(trio.a.grpc) as client:
        await client.drop_calls(*[call.id for call in await client.kept_calls() if "Tokyo" in call.times])


@pytest.mark.long
async def test_three_consumers_share_a_group_and_killing_a_node_loses_no_message(nodes: Nodes) -> None:
    trio, count = await start_trio(nodes), 3_000
    got: dict[str, list[int]] = {node.name: [] for node in trio.all}

    async def read(node: LocalNode) -> None:
        async with Client(node.grpc) as client:
            async for message in client.subscribe("test", "orders", name="billing"):
                got[node.name].append(message.value)
                await message.accept()

    async def publish(client: Client, numbers: range) -> None:
        for first in range(0, len(numbers), 50):
            await asyncio.gather(*(client.publish("test", "orders", n, keep=True) for n in numbers[first : first + 50]))

    async def have_all(numbers: range) -> bool:
        return set(numbers) <= {number for each in got.values() for number in each}

    readers = [asyncio.create_task(read(node)) for node in trio.all]
    async with Client(trio.a.grpc) as client:

        async def all_are_reading() -> bool:
            await client.publish("test", "orders", -1, keep=True)
            return all(got.values())

        assert await eventually(all_are_reading)
        await publish(client, range(count))
        assert await eventually(lambda: have_all(range(count)))
        shares = [sum(number >= 0 for number in each) / count for each in got.values()]
        print("shares:", shares)
        assert all(0.2 <= share <= 0.5 for share in shares), shares
        await publish(client, range(count, count + 300))
        await trio.c.kill()
        await publish(client, range(count + 300, count + 600))
        assert await eventually(lambda: have_all(range(count + 600)))
    for reader in readers:
        reader.cancel()
    await asyncio.gather(*readers, return_exceptions=True)
