"""Calls the nodes of `benchmarks.systems.crdtmesh` without a handler: an increment is a `State.Update`."""

from __future__ import annotations

from collections.abc import Sequence

from benchmarks.actors import SYSTEM_NAME
from crdtmesh.sdk import Client


class Counters:
    """Counters that belong to no actor."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def increment(self, name: str) -> None:
        """Increments, and returns once one disk has the write."""
        await self._client.counter(SYSTEM_NAME, f"state-of-{name}").increment()

    async def read(self, name: str) -> int:
        """Returns this node's count."""
        return await self._client.counter(SYSTEM_NAME, f"state-of-{name}").get()

    async def close(self) -> None:
        """Ends the connection."""
        await self._client.close()


async def connect(addresses: Sequence[str], number: int, *, is_majority: bool) -> Counters:
    """A client of one node."""
    assert not is_majority, "there is no such case"
    return Counters(await Client(addresses[number]).__aenter__())
