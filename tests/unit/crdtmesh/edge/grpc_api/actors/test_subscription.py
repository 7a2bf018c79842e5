"""The backlog of a client that subscribes to a topic."""

import asyncio
from unittest.mock import Mock

from crdtmesh.edge.grpc_api.actors.subscription import QUEUED_BYTES_MAX, Subscription
from tests.waits import HANG_S


async def test_message_above_the_backlog_limit_is_dropped_only_if_others_wait() -> None:
    subscription, large = Subscription(), Mock(payload=bytes(QUEUED_BYTES_MAX + 1))
    subscription.deliver_message(large)
    subscription.deliver_message(large)
    async with asyncio.timeout(HANG_S):
        assert (0, large) == await subscription.next()
    assert 1 == subscription.lagged
