"""The relay of HTTP/2 connections on the port that gRPC shares with HTTP/1.1."""

import asyncio
from unittest.mock import Mock

from crdtmesh.edge.grpc_api.server.send_queues import RelayBuffer
from crdtmesh.edge.grpc_api.server.shared_port import SharedPort, _End


async def test_relay_closes_its_sockets_once_both_sides_have_ended(monkeypatch) -> None:
    ends: list[asyncio.Transport] = []

    def connection_made(end: _End, transport: asyncio.Transport) -> None:
        end.transport = transport
        ends.append(transport)

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(await reader.read())
        writer.close()

    monkeypatch.setattr(_End, "connection_made", connection_made)
    async with await asyncio.start_server(echo, "127.0.0.1", 0) as server:
        shared = SharedPort(*server.sockets[0].getsockname())
        reader, writer = await asyncio.open_connection("127.0.0.1", await shared.start("127.0.0.1", 0))
        writer.write(b"PRI * HTTP/2.0")
        writer.write_eof()
        assert b"PRI * HTTP/2.0" == await reader.read()
        writer.close()
        shared.stop()

    assert [True, True] == [transport.is_closing() for transport in ends]


def test_relay_buffers_much_only_while_the_client_reads_quickly() -> None:
    to_client = Mock(is_closing=lambda: False)
    buffer = RelayBuffer(to_client, Mock(), now_s=0)
    for size_bytes, now_s, is_large in (200_000, 0.01, False), (9_000_000, 0.5, True), (32_000, 2, False):
        buffer.relayed(size_bytes, now_s)
        assert is_large == bool(*to_client.set_write_buffer_limits.call_args.args)
