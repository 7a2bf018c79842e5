"""The `Tickets` service."""

import asyncio
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from crdtmesh.edge.access import Access
from crdtmesh.edge.grpc_api.tickets import TicketsServicer
from crdtmesh.identity.tickets import read_ticket
from crdtmesh.identity.tokens import TokenEntry, hash_of
from crdtmesh.wire.gen.crdtmesh.v1.tickets_pb2 import IssueTicketRequest


def test_readers_request_for_a_write_ticket_is_refused_and_counted():
    entry = TokenEntry(name="board", role="reader", hash=hash_of("token"), expires_s=100)
    access = Access("home", tokens=lambda: {entry.hash: entry}, is_open=False, wall_s=lambda: 10.0)
    context = Mock(abort=AsyncMock(side_effect=grpc.aio.AbortError))

    async def issue():
        access.enter("crdtmesh.v1.Tickets/Issue", is_local=False, authorization="Bearer token")
        await TicketsServicer(access).Issue(IssueTicketRequest(keys=["notes/*"], write=True), context)

    with pytest.raises(grpc.aio.AbortError):
        asyncio.run(issue())
    assert {"role": 1} == access.refused


@pytest.mark.parametrize(("ttl_s", "expires_s"), [(60, 70), (300, 100)])
async def test_ticket_names_its_token_and_does_not_outlast_it(ttl_s, expires_s):
    entry = TokenEntry(name="board", role="reader", hash=hash_of("token"), expires_s=100)
    access = Access("home", tokens=lambda: {entry.hash: entry}, is_open=False, wall_s=lambda: 10.0)
    access.ticket_keys = lambda: (b"key",)

    async def issue():
        access.enter("crdtmesh.v1.Tickets/Issue", is_local=False, authorization="Bearer token")
        return await TicketsServicer(access).Issue(IssueTicketRequest(keys=["a/*"], read=True, ttl_s=ttl_s), Mock())

    ticket = read_ticket((await asyncio.create_task(issue())).ticket, [b"key"], now_s=10)

    assert (entry.hash, expires_s) == (ticket.issuer_token, ticket.expires_s)
