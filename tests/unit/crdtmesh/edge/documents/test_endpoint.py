"""What the endpoint sends to editors that it can't serve."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, cast
from unittest.mock import AsyncMock, Mock

import pytest
from aiohttp import ClientWebSocketResponse, WSMsgType, WSServerHandshakeError, web
from aiohttp.test_utils import TestClient, TestServer

from crdtmesh.edge.access import Access
from crdtmesh.edge.documents import endpoint, messages, reconnect_throttle
from crdtmesh.edge.documents.documents import NotOpened
from crdtmesh.edge.documents.encoding import pack_text
from crdtmesh.edge.http_api.routes import NoRoutes
from crdtmesh.identity.tickets import Ticket, sign_ticket

Connect = Callable[[str], Awaitable[ClientWebSocketResponse]]


class Documents:
    """A fake document registry that fails to open any document."""

    def __init__(self) -> None:
        self.error: Exception = NotOpened("too many")

    async def join(self, *_: object) -> None:
        raise self.error


@pytest.fixture
def documents() -> Documents:
    """The node's document registry."""
    return Documents()


@pytest.fixture
async def connect(documents: Documents) -> AsyncIterator[Connect]:
    """Opens a WebSocket at a path."""
    served = endpoint.EditorEndpoint(
        cast("Any", documents), Access("home"), on_rejected=lambda *_: None, others=NoRoutes()
    )
    application = web.Application()
    application.router.add_get("/{path:.*}", served.serve)
    async with TestClient(TestServer(application)) as client:
        yield client.ws_connect


@pytest.fixture(autouse=True)
def keeps_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes the endpoint close rejected connections immediately."""
    monkeypatch.setattr(reconnect_throttle, "HOLD_S", 0.0)


async def test_hocuspocus_provider_gets_errors_per_document_and_stays_connected(
    connect: Connect, documents: Documents
) -> None:
    documents.error = NotOpened("too many")
    socket = await connect("/mesh/hocuspocus")
    for key in ("notes/a", "notes/b\0session"):
        await socket.send_bytes(pack_text(key) + b"\x02\x00" + pack_text("") + pack_text("4.8.0"))
        assert pack_text(key) + messages.denied("too many", is_keyed=True) == await socket.receive_bytes()


async def test_provider_before_version_3_opens_a_document_with_its_first_request(
    connect: Connect, documents: Documents
) -> None:
    documents.error = NotOpened("too many")
    socket = await connect("/mesh/hocuspocus")
    for key in ("notes/a", "notes/a", "notes/b"):
        await socket.send_bytes(pack_text(key) + messages.ask(b"\x00"))

    # A rejected document is not opened again, although a provider with a wrong token keeps retrying.
    for key in ("notes/a", "notes/b"):
        assert pack_text(key) + messages.denied("too many", is_keyed=True) == await socket.receive_bytes()


async def test_unauthenticated_editor_that_opens_nothing_is_disconnected(
    connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(endpoint, "AUTH_TIMEOUT_S", 0.0)
    socket = await connect("/mesh/hocuspocus")

    assert 4408 == (await socket.receive()).data


async def test_unauthenticated_editor_above_the_limit_gets_no_connection(
    connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(endpoint, "UNAUTHENTICATED_MAX", 1)
    first = await connect("/mesh/hocuspocus")
    with pytest.raises(WSServerHandshakeError, match="503"):
        await connect("/mesh/hocuspocus")
    await first.close()
    await (await connect("/mesh/hocuspocus")).close()


async def test_refused_editors_are_kept_up_to_a_bound_and_more_of_them_get_no_connection(
    connect: Connect, documents: Documents, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reconnect_throttle, "HOLD_S", 3_600.0)
    monkeypatch.setattr(reconnect_throttle, "HELD_MAX", 1)
    monkeypatch.setattr(reconnect_throttle, "NOTIFIED_MAX", 2)
    path = "/mesh/y/notes/a?ticket=crdtmesh-ticket-1.e30.AAAA"
    reason = "the ticket is not of this cluster"

    kept, told = await connect(path), await connect(path)
    for socket in (kept, told):
        assert messages.denied(reason, is_keyed=False) == await socket.receive_bytes()
    assert (4401, reason) == ((end := await told.receive()).data, end.extra)
    with pytest.raises(WSServerHandshakeError, match="403"):
        await connect(path)
    assert not kept.closed

    # An authorized client is admitted.
    assert messages.denied("too many", is_keyed=False) == await (await connect("/mesh/y/notes/a")).receive_bytes()


@pytest.mark.parametrize(("path", "code"), [("/mesh/hocuspocus", 4205), ("/mesh/y/notes/a", 4401)])
async def test_connection_ends_when_the_ticket_of_any_of_its_documents_expires(path: str, code: int) -> None:
    now_s = [10.0]
    access = Access("home", wall_s=lambda: now_s[0])
    access.ticket_keys = lambda: (b"key",)
    early, late = (sign_ticket(Ticket(("notes/*",), frozenset({"write"}), end, "local"), b"key") for end in (20, 99))
    document = Mock(greet=lambda participant: participant.send(messages.ask(b"\x00")))
    documents = Mock(join=AsyncMock(return_value=document))
    served = endpoint.EditorEndpoint(documents, access, on_rejected=lambda *_: None, others=NoRoutes())
    application = web.Application()
    application.router.add_get("/{path:.*}", served.serve)
    async with TestClient(TestServer(application)) as client:
        socket = await client.ws_connect(f"{path}?ticket={early}")
        if "hocuspocus" in path:
            for key, ticket in (("notes/a", early), ("notes/b", late)):
                await socket.send_bytes(pack_text(key) + b"\x02\x00" + pack_text(ticket) + pack_text("4.8.0"))
            for _ in range(3):
                await socket.receive_bytes()
        await socket.receive_bytes()

        now_s[0] = 20.0
        access.recheck()

        closing = await socket.receive()
        assert (WSMsgType.CLOSE, code) == (closing.type, closing.data)
