"""The relay of HTTP/2 connections on the port that gRPC shares with HTTP/1.1."""

import asyncio

from crdtmesh.edge.grpc_api.shared_port import SharedPort, _End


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
