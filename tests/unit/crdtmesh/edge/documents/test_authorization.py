"""Who may open which document."""

from __future__ import annotations

import contextvars
from typing import Any

import pytest
from aiohttp.test_utils import make_mocked_request

from crdtmesh.edge.access import Access, Forbidden
from crdtmesh.edge.documents.authorization import DocumentAuthorizer
from crdtmesh.edge.documents.presence_exchange import Name
from crdtmesh.edge.policies import Policies, Policy
from crdtmesh.identity.tickets import Right, Ticket, sign_ticket
from crdtmesh.identity.tokens import TokenEntry, hash_of
from tests.unit.crdtmesh.edge.http_api.guard_helpers import LOOPBACK, Socket

LETTER = Name("notes", "letter")
PAGE = {"Origin": "http://localhost:5173"}
OWN_PAGE = {"Origin": "http://127.0.0.1:9001"}
PROXY = {"X-Forwarded-For": "192.0.2.7"}


def ticket(*rights: Right, key: str = "notes/letter", expires_s: int = 100) -> str:
    return sign_ticket(Ticket((key,), frozenset(rights), expires_s, "local"), b"key")


def admitted(
    shown: str = "", headers: dict[str, str] | None = None, *, query: str = "", remote: str = "", **settings: Any
) -> bool:
    entries = [TokenEntry(name=role, role=role, hash=hash_of(role), expires_s=100) for role in ("reader", "client")]
    access = Access("home", tokens=lambda: {entry.hash: entry for entry in entries}, wall_s=lambda: 10.0, **settings)
    access.ticket_keys = lambda: (b"key",)
    access.remote_state_refusal = lambda system: "it is remote" if system == remote else ""
    fields = {"Host": "127.0.0.1:9001", **(headers or {})}
    request = make_mocked_request("GET", f"/mesh/y/notes/letter{query}", fields, transport=Socket(LOOPBACK, LOOPBACK))
    return contextvars.copy_context().run(lambda: DocumentAuthorizer(access, request).admit(LETTER, shown))


def test_local_programs_and_own_pages_may_write() -> None:
    assert admitted()
    assert admitted(headers=OWN_PAGE)
    assert admitted("whatever an application calls a token")


@pytest.mark.parametrize("headers", [{}, PAGE, PROXY])
def test_ticket_decides_write_access(headers: dict[str, str]) -> None:
    assert admitted(ticket("write"), headers)
    assert not admitted(ticket("read"), headers)
    assert not admitted(headers=headers, query=f"?ticket={ticket('read', key='notes/*')}")


def test_token_role_decides_write_access() -> None:
    assert admitted("client", is_open=False)
    assert not admitted("reader", is_open=False)


@pytest.mark.parametrize("headers", [PAGE, PROXY, {"Host": "rebound.example"}])
def test_other_clients_need_a_ticket(headers: dict[str, str]) -> None:
    with pytest.raises(Forbidden, match="a ticket or a token") as refused:
        admitted(headers=headers)
    assert refused.value.is_anonymous


@pytest.mark.parametrize(
    ("shown", "words"),
    [
        (ticket("write", expires_s=10), "ticket has expired"),
        (ticket("write") + "x", "ticket is not of this cluster$"),
    ],
)
def test_invalid_ticket_is_refused_even_on_loopback(shown: str, words: str) -> None:
    with pytest.raises(Forbidden, match=words):
        admitted(shown)


@pytest.mark.parametrize("shown", [ticket("call"), ticket("write", key="notes/other")])
def test_ticket_for_something_else_opens_nothing(shown: str) -> None:
    with pytest.raises(Forbidden, match="not for the document notes/letter"):
        admitted(shown)


def test_refusal_of_a_ticket_for_another_document_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(Forbidden):
        admitted(ticket("write", key="notes/other"))
    assert ["access.refused"] == caplog.messages


def test_document_of_a_remote_system_is_refused() -> None:
    with pytest.raises(Forbidden, match="it is remote"):
        admitted(remote="notes")


def test_document_of_a_closed_system_is_refused() -> None:
    policies = Policies([Policy.parse("p", "type: deny\ncallers: client/*\ntarget_systems: notes")])
    with pytest.raises(Forbidden, match="denies client/client the system 'notes'"):
        admitted("client", is_open=False, policies=policies)
    assert not admitted("reader", is_open=False, policies=policies)
