"""100,000 durable messages reach a fast, a slow and an absent consumer group, although a node is killed.

It takes several minutes, so `make e2e` runs it. `BACKLOG_MESSAGES` sets another number of messages.
"""

import asyncio
import contextlib
import os

from crdtmesh.sdk import CallError, Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.e2e.shop import are_the_voters
from tests.e2e.watch import status

TEST_TIMEOUT_S = 1_200.0

MESSAGES = int(os.environ.get("BACKLOG_MESSAGES", "100000"))
PUBLISHERS = 64
SYSTEM, TOPIC = "shop", "orders"
SLOW_PAUSE_S = 0.02


class Group:
    """A consumer group, and the messages that it has yet to receive."""

    def __init__(self, name: str, pause_s: float = 0.0) -> None:
        self.name = name
        self.pause_s = pause_s
        self.missing = set(range(MESSAGES))

    async def read(self, client: Client) -> None:
        async with contextlib.aclosing(client.subscribe(SYSTEM, TOPIC, name=self.name)) as messages:
            async for message in messages:
                await asyncio.sleep(self.pause_s)
                self.missing.discard(int(message.value))
                with contextlib.suppress(CallError):  # its node is gone, so the message is redelivered
                    await message.accept()


async def publish(clients: list[Client], numbers: range) -> None:
    remaining = iter(numbers)

    async def publisher(client: Client) -> None:
        for number in remaining:
            while True:
                try:
                    await client.publish(SYSTEM, TOPIC, f"{number:0100}", keep=True, operation_id=f"order-{number}")
                    break
                except CallError:
                    await asyncio.sleep(0.1)

    await asyncio.gather(*(publisher(clients[index % len(clients)]) for index in range(PUBLISHERS)))


async def are_drained(cluster: list[LocalNode]) -> bool:
    statuses = [await status(node) for node in cluster]
    return not any(lag.pending for each in statuses for lag in each.consumer_lags)


async def test_each_group_receives_all_messages_although_a_node_is_killed(nodes: Nodes) -> None:
    victim = await nodes.start("a", "--expected-nodes", "3")
    cluster = [victim, *await asyncio.gather(*(nodes.start(name, join=victim) for name in "bc"))]
    assert await eventually(lambda: are_the_voters(*cluster))
    addresses = [node.grpc for node in cluster]
    groups = fast, slow, absent = Group("fast"), Group("slow", SLOW_PAUSE_S), Group("absent")

    async with contextlib.AsyncExitStack() as stack:
        # Each client begins at another node, and fails over to the next.
        clients = [await stack.enter_async_context(Client(*addresses[at:], *addresses[:at])) for at in range(3)]
        for group in groups:
            await clients[0].create_subscription(SYSTEM, TOPIC, name=group.name)
        tasks = await stack.enter_async_context(asyncio.TaskGroup())
        readers = [tasks.create_task(fast.read(client)) for client in clients[:2]]
        readers.append(tasks.create_task(slow.read(clients[0])))

        third = MESSAGES // 3
        await publish(clients, range(third))
        await asyncio.gather(publish(clients, range(third, 2 * third)), victim.kill())
        await asyncio.gather(publish(clients, range(2 * third, MESSAGES)), victim.start())
        assert len(slow.missing) > MESSAGES // 2, "the slow group has no backlog"

        slow.pause_s = 0.0
        readers.append(tasks.create_task(absent.read(clients[2])))

        async def have_all() -> bool:
            return not any(group.missing for group in groups)

        await eventually(have_all, timeout_s=TEST_TIMEOUT_S / 2)
        assert {"fast": 0, "slow": 0, "absent": 0} == {group.name: len(group.missing) for group in groups}
        assert await eventually(lambda: are_drained(cluster))
        assert [] == await clients[0].kept_calls()
        for reader in readers:
            reader.cancel()
