"""The clients of a host's handlers. They share one connection, so `with` and `close` in a handler leave it open."""

import asyncio
from collections.abc import Coroutine
from typing import Any, Self, TypeVar

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.sync import Client as BlockingClient
from crdtmesh.sdk.transport.connection import check_process

T = TypeVar("T")


class SharedClient(Client):
    """`ctx.client`."""

    async def __aenter__(self) -> Self:
        return self

    async def close(self) -> None:
        """Does nothing, because other handlers use the connection too."""

    async def disconnect(self) -> None:
        """Closes the connection. The host calls this when it stops."""
        await super().close()


class SharedBlockingClient(BlockingClient):
    """`ctx.blocking_client`. Its calls run on the host's event loop, which is the only one that a test kit serves."""

    def __init__(self, shared: SharedClient, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(*shared.addresses)
        connection: Any = shared._stream
        self._stream = connection
        self._loop = loop

    def __enter__(self) -> Self:
        return self

    def close(self) -> None:
        """Does nothing, because other handlers use the connection too."""

    def run(self, call: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine on the host's event loop, and waits for it.

        Raises:
            RuntimeError: this is the loop's own thread, so the call would never end.
        """
        try:
            check_process()
            self._check_thread()
        except BaseException:
            call.close()
            raise
        return asyncio.run_coroutine_threadsafe(call, self._loop).result()

    _run_inline = run

    def _check_thread(self) -> None:
        if asyncio._get_running_loop() is self._loop:
            raise RuntimeError(
                "ctx.blocking_client is for a synchronous job, and would block all other actors here; "
                "declare the action by `async def`, and use ctx.client"
            )
