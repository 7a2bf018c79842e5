"""Credentials after a change of the clock, an expiry or a readmission, at nodes that run in this process."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from crdtmesh.edge.access import Access, Forbidden
from crdtmesh.edge.grpc_api.tickets import TicketsServicer
from crdtmesh.identity.authority import new_request
from crdtmesh.identity.names import Name
from crdtmesh.identity.trust_messages import TrustMessage
from crdtmesh.node.background import end_task
from crdtmesh.node.security import renewer
from crdtmesh.node.security.certificate_file import install_fallback
from crdtmesh.wire.gen.crdtmesh.v1.tickets_pb2 import IssueTicketRequest
from tests.attacks.trust_helpers import DAY_S, Shop, ask_renewal, days_ago, over_tls

SCANNER = Name("shop", "client", "scanner")


@pytest.fixture
def shop(tmp_path: Path) -> Shop:
    return Shop(tmp_path)


def new_scanner(shop: Shop) -> dict[str, Any]:
    """Returns the arguments of `Access.enter` for a client with a new key and certificate."""
    certificate = shop.authority.sign(new_request("scanner").signing_request, SCANNER, now=days_ago(0))
    return {"is_local": False, "foreign": "via", "uris": [SCANNER.uri], "certificate": certificate}


@pytest.mark.parametrize(("is_only_member", "days_ahead"), [(True, [200]), (False, [350]), (True, [200, 400])])
async def test_lone_issuer_recovers_once_its_clock_is_corrected(
    shop: Shop, is_only_member: bool, days_ahead: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    office = shop.enrol("office", age_days=0)
    for days in days_ahead:
        with monkeypatch.context() as patch:
            patch.setattr(time, "time", Mock(return_value=time.time() + days * DAY_S))
            await renewer.Renewer(office, peers=dict, is_only_member=lambda: is_only_member).renew()
        assert office.security.renewal_obstacle is None
        office = shop.start("office")
    assert office.security.is_isolated

    monkeypatch.setattr(renewer, "CHECK_INTERVAL_S", 0.01)
    task = asyncio.create_task(renewer.Renewer(office, peers=dict, is_only_member=lambda: is_only_member).run())
    try:
        async with asyncio.timeout(10):
            while office.security.is_isolated:  # noqa: ASYNC110 - only the file watcher notifies observers
                await asyncio.sleep(0.01)
    finally:
        await end_task(task)
    assert b"" != over_tls(office, shop.till, TrustMessage().encode())


def test_fallback_that_a_slow_clock_caused_is_undone(shop: Shop) -> None:
    till, path = shop.till.security, shop.folder / "till/nodes/till.pem"
    path.with_name("till.pem.history").write_text("damaged")
    old = till.validity
    till.install(ask_renewal(shop.till, shop.office).certificate)

    for now_s, expected in ((old.start_s, old), (old.end_s, till.validity)):
        install_fallback(path, shop.authority.certificate, now_s=now_s)
        assert expected == shop.start("till").security.validity


def test_node_does_not_fall_back_to_a_certificate_for_another_key(shop: Shop) -> None:
    shop.till.security.install(ask_renewal(shop.till, shop.office).certificate)
    replaced = shop.enrol("till", age_days=400).security
    replaced.fall_back()

    assert shop.start("till").security.is_isolated


async def test_expired_client_certificate_ends_its_streams_and_is_refused(shop: Shop) -> None:
    clock, end = Mock(return_value=time.time()), Mock()
    access, scanner = Access("shop", wall_s=clock), new_scanner(shop)
    access.enter("crdtmesh.v1.State/Watch", **scanner)
    with access.lasting(end):
        access.recheck()
        end.assert_not_called()
        clock.return_value += 366 * DAY_S
        access.recheck()

    end.assert_called_once()
    with pytest.raises(Forbidden, match="certificate has expired"):
        access.enter("crdtmesh.v1.State/Get", **scanner)


async def test_readmission_revives_no_ticket_of_an_earlier_holder(shop: Shop) -> None:
    access = shop.office.security.access

    async def working_ticket(scanner: dict[str, Any]) -> dict[str, Any]:
        access.enter("crdtmesh.v1.Tickets/Issue", **scanner)
        issued = await TicketsServicer(access).Issue(IssueTicketRequest(keys=["shop/*"], read=True), Mock())
        browser = {"is_local": False, "foreign": "origin", "authorization": f"Bearer {issued.ticket}"}
        access.enter("documents", **browser)
        return browser

    browser = await working_ticket(new_scanner(shop))
    for _ in range(2):
        replacement = new_scanner(shop)
        shop.signed.revoke(shop.authority, SCANNER)
        shop.signed.readmit(shop.authority, SCANNER, replacement["certificate"])
        shop.office.apply(shop.signed.records)
        with pytest.raises(Forbidden, match="revoked"):
            access.enter("documents", **browser)
        browser = await working_ticket(replacement)
