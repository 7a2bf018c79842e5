"""Connect timeouts while the process is stalled."""

import asyncio
import time
from collections.abc import Callable

import pytest
import uvloop

from crdtmesh.edge.user_functions import client
from crdtmesh.edge.user_functions.addresses import Target
from crdtmesh.links.dialling import dial

LOOPS = pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


class Stalled(asyncio.Protocol):
    """A protocol that blocks the loop when it connects, and records its callbacks."""

    def __init__(self) -> None:
        self.told: list[str] = []
        self.is_over = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.told.append("made")
        self.transport = transport
        time.sleep(0.2)

    def connection_lost(self, exc: Exception | None) -> None:
        self.told.append("lost")
        self.is_over.set()


async def until_closed(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Server handler that closes the connection when the client does."""
    try:
        await reader.read()
    finally:
        writer.close()


@LOOPS
def test_established_connection_is_kept_and_its_close_is_reported(
    new_loop: Callable[[], asyncio.AbstractEventLoop],
) -> None:
    async def scenario() -> None:
        async with await asyncio.start_server(until_closed, "127.0.0.1", 0) as server:
            made = await dial(Stalled, *server.sockets[0].getsockname(), timeout_s=0.1)
            cancelled = Stalled()
            dialling = asyncio.create_task(dial(lambda: cancelled, *server.sockets[0].getsockname(), timeout_s=5))
            while not cancelled.told:  # noqa: ASYNC110 - the protocol has no event for its beginning
                await asyncio.sleep(0)
            dialling.cancel()
            for each in (made, cancelled):
                assert ["made"] == each.told
                each.transport.close()
                await each.is_over.wait()
                assert ["made", "lost"] == each.told

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(scenario())


@LOOPS
def test_user_function_call_survives_a_stall_while_connecting(
    new_loop: Callable[[], asyncio.AbstractEventLoop], monkeypatch: pytest.MonkeyPatch
) -> None:
    connection_made = client._Connection.connection_made

    def stalled(connection: client._Connection, transport: asyncio.BaseTransport) -> None:
        connection_made(connection, transport)
        time.sleep(0.2)

    monkeypatch.setattr(client._Connection, "connection_made", stalled)
    monkeypatch.setattr(client, "CONNECT_TIMEOUT_S", 0.1)

    async def scenario() -> None:
        async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await reader.readuntil(b"\r\n\r\n")
            writer.write(ANSWER)
            await until_closed(reader, writer)

        async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            function = client.UserFunction(Target("127.0.0.1", port, ("127.0.0.1",)))
            assert b"ok" == (await function.post(b"x")).body
            await function.close()

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(scenario())
