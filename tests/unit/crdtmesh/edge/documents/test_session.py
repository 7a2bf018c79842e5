"""How Hocuspocus messages are handled for documents that are open, closed or not yet open."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, cast

import pytest
from aiohttp import ClientWebSocketResponse, web
from aiohttp.test_utils import TestClient, TestServer

from crdtmesh.edge.access import Access
from crdtmesh.edge.documents import messages, session
from crdtmesh.edge.documents.encoding import pack_text
from crdtmesh.edge.documents.endpoint import EditorEndpoint
from crdtmesh.edge.documents.participant import Participant
from crdtmesh.edge.http_api.routes import NoRoutes

KEY = pack_text("notes/plan")
TOKEN = KEY + b"\x02\x00" + pack_text("")
FAREWELL = KEY + b"\x07"


class Document:
    """A fake that acts as the node's registry and its only document, and responds to each message."""

    def __init__(self) -> None:
        self.is_open = False

    async def join(self, *_: object) -> Document:
        self.is_open = True
        return self

    def leave(self, *_: object) -> None:
        self.is_open = False

    def greet(self, participant: Participant) -> None:
        participant.send(messages.ask(b"\x00"))

    def write(self, participant: Participant, update: bytes) -> None:
        participant.saved(update)


@pytest.fixture
def document() -> Document:
    """The document that the client opens."""
    return Document()


@pytest.fixture
async def page(document: Document) -> AsyncIterator[ClientWebSocketResponse]:
    """A Hocuspocus connection."""
    served = EditorEndpoint(cast("Any", document), Access("home"), on_rejected=lambda *_: None, others=NoRoutes())
    application = web.Application()
    application.router.add_get("/{path:.*}", served.serve)
    async with TestClient(TestServer(application)) as client:
        yield await client.ws_connect("/mesh/hocuspocus")


async def opens(page: ClientWebSocketResponse) -> None:
    await page.send_bytes(TOKEN)
    assert KEY + messages.let_in(may_write=True) == await page.receive_bytes()
    assert KEY + messages.ask(b"\x00") == await page.receive_bytes()


async def test_recreated_editor_continues_after_the_first_instance_closes(
    page: ClientWebSocketResponse, document: Document
) -> None:
    await opens(page)
    await page.send_bytes(FAREWELL)
    assert KEY + messages.ask(b"\x00") == await page.receive_bytes()

    await page.send_bytes(KEY + messages.change(b"typed"))

    assert KEY + messages.saved(is_saved=True) == await page.receive_bytes()
    assert document.is_open


async def test_change_for_a_closed_document_makes_its_provider_reconnect(
    page: ClientWebSocketResponse, document: Document, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "PARTING_S", 0.0)
    monkeypatch.setattr(session, "AUTH_TIMEOUT_S", 0.0)
    await opens(page)
    await page.send_bytes(FAREWELL)
    await page.receive_bytes()
    await page.send_bytes(KEY + messages.change(b"typed"))

    assert 4205 == (await page.receive()).data
    assert not document.is_open


async def test_change_sent_before_the_token_is_requested_again_after_it(page: ClientWebSocketResponse) -> None:
    await page.send_bytes(KEY + messages.change(b"early"))

    await opens(page)
