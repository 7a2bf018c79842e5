"""The clock and the clients that the handlers of one host reach through their context."""

import asyncio
import threading
from collections.abc import Callable
from datetime import datetime

lazy from crdtmesh.sdk.host.shared_clients import SharedBlockingClient, SharedClient


class Surroundings:
    """Provides `ctx.now`, `ctx.node_name`, `ctx.client` and `ctx.blocking_client`. Create it on the host's event loop.

    Args:
        endpoint: the address of the host's node; None in a test kit that has no node.
        now: returns the time in UTC.
        node_name: the name of the host's node. A host sets it at each registration, because it may change nodes.
    """

    def __init__(self, endpoint: str | None, now: Callable[[], datetime], node_name: str = "") -> None:
        self.now = now
        self.node_name = node_name
        self._endpoint = endpoint
        self._loop = asyncio.get_running_loop()
        self._lock = threading.Lock()  # jobs run in threads
        self._client: SharedClient | None = None

    def client(self) -> SharedClient:
        """Returns the client that all handlers share. It connects at its first call."""
        if self._endpoint is None:
            raise RuntimeError("a handler's client needs a node; in a test, use ActorTestKit.running")
        with self._lock:
            if self._client is None:
                self._client = SharedClient(self._endpoint)
            return self._client

    def blocking_client(self) -> SharedBlockingClient:
        """Returns a blocking client that uses the connection of `client`."""
        return SharedBlockingClient(self.client(), self._loop)

    async def close(self) -> None:
        """Ends the clients' connection, if there is one."""
        if self._client is not None:
            await self._client.disconnect()
