"""What `test_host` shares with other tests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from crdtmesh.runtime.messages import CallFailure
from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import ActorInvocationResponse
from tests.waits import HANG_S


class Engine:
    """A fake engine that records what the host reports."""

    def __init__(self) -> None:
        self.answered: list[int] = []
        self.failures: list[CallFailure] = []
        self.is_offered = False

    def agreed_ms(self) -> int:
        return 1_700_000_000_000

    async def await_delay_start_ms(self) -> int:
        return self.agreed_ms()

    def open_host(self, sink: Any, definitions: Any, **options: bool) -> int:
        self.is_offered = True
        return 1

    def close_host(self, host: int, *, has_vanished: bool) -> None:
        self.is_offered = False

    async def take_large(self, host: int, answer: Any) -> None:
        self.host_answered(host, (answer,), ())

    def host_answered(self, host: int, answers: Any, failures: Any) -> None:
        self.answered += [answer[0] for answer in answers]
        self.failures += failures


class Function:
    """A user function that can be switched off, and keeps the action `wait` waiting."""

    def __init__(self) -> None:
        self.port = 0
        self.connections = 0
        self.may_answer = asyncio.Event()
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", self.port)
        self.port = self._server.sockets[0].getsockname()[1]

    def stop(self) -> None:
        """Stops accepting connections, and keeps the existing ones."""
        assert self._server is not None
        self._server.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        response = ActorInvocationResponse(actor_name="till", actor_system="shop")
        response.updated_context.SetInParent()
        body = response.SerializeToString()
        self.connections += 1
        while data := await reader.read(65_536):
            if b"wait" in data:
                await self.may_answer.wait()
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
        writer.close()
        self.connections -= 1


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(HANG_S):
        while not condition():  # noqa: ASYNC110  # real sockets
            await asyncio.sleep(0.001)
