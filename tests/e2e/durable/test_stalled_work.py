"""What an operator sees of work that stalls on a real node, and the remedies."""

import aiohttp
import pytest

from crdtmesh.sdk import CallTimeout, Client
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import hosted


@pytest.fixture
async def node(nodes):
    started = await nodes.start("a", "--actors", "tests.e2e.stalling_actors:system")
    assert await eventually(lambda: hosted([started]))
    return started


async def warns(client, text):
    return any(text in warning for warning in (await client.status()).warnings)


async def publish_with_a_typo(client, topic):
    for number, warehouse in enumerate(("north", "nroth", "north"), 1):
        await client.publish("shop", topic, {"number": number, "warehouse": warehouse}, keep=True)


async def has_shipped(client, numbers):
    return numbers == (await client.invoke("shop", "north", "get") or {}).get("shipped")


async def test_status_names_a_misspelt_target_and_dropping_its_message_frees_the_topic(node):
    async with Client(node.grpc) as client:
        await publish_with_a_typo(client, "orders")
        assert await eventually(lambda: warns(client, "no host has declared 'shop/nroth'"))
        assert await has_shipped(client, [1])

        (stuck,) = [call for call in await client.kept_calls() if "nroth" in call.reason]
        dropped = await crdtmesh("calls", "drop", stuck.id, endpoint=node.grpc)

        assert 0 == dropped.code, dropped.err
        assert await eventually(lambda: has_shipped(client, [1, 3]))

        async def is_quiet():
            return not await warns(client, "nroth")

        assert await eventually(is_quiet)


async def test_subscriber_that_checks_the_name_does_not_hold_its_topic(node):
    async with Client(node.grpc) as client:
        await publish_with_a_typo(client, "checked_orders")

        assert await eventually(lambda: has_shipped(client, [1, 3]))


@pytest.mark.long
async def test_hung_handler_is_reported_until_it_ends_and_the_node_stays_ready(node, tmp_path):
    async with Client(node.grpc) as client, aiohttp.ClientSession(f"http://{node.http}") as session:

        async def counts(count):
            async with session.get("/metrics") as response:
                return f"\ncrdtmesh_hung_handlers {count}.0\n" in await response.text()

        with pytest.raises(CallTimeout):
            await client.invoke("shop", "quotes", "await_file", str(tmp_path / "answer"), timeout=3)
        assert await eventually(lambda: counts(1), timeout_s=90)
        assert await warns(client, "hung handlers of shop/quotes (1)")
        async with session.get("/health/ready") as response:
            assert 200 == response.status

        (tmp_path / "answer").touch()

        assert await eventually(lambda: counts(0))
        assert not await warns(client, "hung handlers")
