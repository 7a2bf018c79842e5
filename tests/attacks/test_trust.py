"""Bad input to certificate renewal, revocation and key rotation, between nodes that run in this process."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import shutil
import time
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.edge.access import Forbidden
from crdtmesh.identity import files, renewal
from crdtmesh.identity.authority import Authority
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.names import Name
from crdtmesh.identity.tickets import Ticket, sign_ticket
from crdtmesh.identity.trust_messages import MESSAGE_SIZE_BYTES_MAX, TrustMessage
from crdtmesh.links.greeting import PlainGreeter
from crdtmesh.node.members import membership
from crdtmesh.node.members.lockout import TrustGreeter
from crdtmesh.node.mesh_tag import MeshTag
from crdtmesh.node.security import renewer
from crdtmesh.node.security.trust import Trust
from crdtmesh.node.security.trust_streams import Response
from tests.attacks.trust_helpers import (
    DAY_S,
    NEW_KEY,
    NEWEST_KEY,
    OLD_KEY,
    Shop,
    ask,
    ask_renewal,
    days_ago,
    over_tls,
    peer,
)


@pytest.fixture
def shop(tmp_path: Path) -> Shop:
    return Shop(tmp_path)


def test_member_gets_a_certificate_with_the_same_lifetime(shop: Shop) -> None:
    before = shop.till.security.validity
    shop.till.security.install(ask_renewal(shop.till, shop.office).certificate)

    after = shop.start("till").security.validity
    assert before.lifetime_s == after.lifetime_s
    assert before.end_s + 298 * DAY_S < after.end_s
    assert "not due" in ask_renewal(shop.till, shop.office).refusal


@pytest.mark.parametrize(
    ("role", "name", "key"), [("node", "stock", "till"), ("operator", "till", "till"), ("node", "till", "stock")]
)
def test_signing_request_for_another_name_role_or_key_is_refused(shop: Shop, role: Any, name: str, key: str) -> None:
    request = renewal.signing_request(getattr(shop, key).security.certificate, Name("shop", role, name))

    assert b"" == ask(shop.till, shop.office, signing_request=request).certificate
    assert {"trust.refused.other_name": 1} == shop.office.counters()


def test_removed_or_revoked_node_gets_no_certificate(shop: Shop) -> None:
    shop.members.remove("stock")
    shop.revoke_till()

    assert b"" == ask_renewal(shop.stock, shop.office).certificate
    assert b"" == ask_renewal(shop.till, shop.office).certificate
    assert {"trust.refused.not_a_member": 1, "trust.refused.revoked": 1} == shop.office.counters()


def test_setting_turns_renewal_off(shop: Shop) -> None:
    office = shop.start("office", certificate_renewal=False)

    assert b"" == ask_renewal(shop.till, office).certificate
    assert "certificate_renewal is false" in office.security.warnings()[0]


async def test_other_nodes_warn_until_a_certificate_is_renewed(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership, "OWN_CHECK_S", 0.01)
    till, stock = shop.start("till", certificate_renewal=False), shop.enrol("stock", age_days=0)
    tag = MeshTag(cluster="c", start_id=bytes(16), link_port=1, grpc_port=2)
    join: tuple[str, ...] = ()
    async with contextlib.AsyncExitStack() as closing, asyncio.timeout(30):
        for security in (till.security, stock.security):
            config = NodeConfig(name=security.name.name, gossip_port=0, discovery="none", join=join)
            members = membership.Membership(config, tag, security, on_change=lambda: None)
            closing.push_async_callback(members.aclose)
            await members.start()
            join = (members.address,)
        while not stock.security.warnings():  # noqa: ASYNC110 - warnings have no event
            await asyncio.sleep(0.01)
        assert "can't be renewed automatically: 'till' on" in stock.security.warnings()[0]

        till.security.install(ask_renewal(till, shop.office).certificate)
        while stock.security.warnings():  # noqa: ASYNC110
            await asyncio.sleep(0.01)


@pytest.mark.parametrize("days", [-30, 30])
async def test_issuer_with_a_wrong_clock_replaces_no_certificate(
    shop: Shop, days: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    true_s = int(time.time()) + days * DAY_S
    assert b"" == ask_renewal(shop.till, shop.office, time_s=true_s).certificate
    assert {"trust.refused.clock": 1} == shop.office.counters()

    async def exchange(*_: Any) -> Response:
        return Response(peer(shop.till), TrustMessage(time_s=true_s))

    monkeypatch.setattr(renewer, "exchange", exchange)
    own = shop.office.security.certificate
    for peers, cause in (({"till": None}, "clocks differ"), ({}, "confirm this machine's clock")):
        await renewer.Renewer(shop.office, peers=peers.copy, is_only_member=lambda: False).renew()
        assert own == shop.office.security.certificate
        assert cause in shop.office.security.warnings()[0]


def test_node_installs_only_a_trusted_fresh_certificate_of_its_own(shop: Shop) -> None:
    till = shop.till.security
    request, before = till.signing_request(), till.certificate
    for offered in (
        shop.authority.sign(request, till.name, now=days_ago(-2)),
        shop.authority.sign(request, till.name, now=days_ago(310)),
        Authority.new("shop", now=days_ago(0)).sign(request, till.name, now=days_ago(0)),
        ask_renewal(shop.stock, shop.office).certificate,
        b"no certificate",
    ):
        with pytest.raises(IdentityError):
            till.install(offered)

    assert before == shop.start("till").security.certificate


@pytest.mark.parametrize(("age_days", "cause"), [(400, "has expired"), (-5, "not valid yet")])
def test_outdated_certificate_starts_a_node_but_authenticates_nothing(shop: Shop, age_days: int, cause: str) -> None:
    till = shop.enrol("till", age_days)
    assert till.security.is_isolated
    assert cause in till.security.warnings()[0]

    assert b"" == over_tls(till, shop.start("office"), TrustMessage().encode())
    assert b"" != over_tls(shop.stock, shop.office, TrustMessage().encode())


def test_malformed_or_oversized_message_is_refused(shop: Shop) -> None:
    for data in (b"[]\n", bytes(MESSAGE_SIZE_BYTES_MAX + 1)):
        assert b"" == over_tls(shop.till, shop.office, data)

    assert {"trust.refused.malformed": 2} == shop.office.counters()


def test_record_without_a_valid_signature_is_refused(shop: Shop, tmp_path: Path) -> None:
    other = Shop(tmp_path / "other")
    other.revoke_till()
    shop.signed.revoke(shop.authority, shop.till.security.name)
    altered = replace(shop.signed.records[0], subject=shop.stock.security.name.uri)
    ask(shop.till, shop.office, records=(*other.signed.records, altered), gossip_key=NEW_KEY)

    assert () == shop.office.security.revocations.records
    assert (OLD_KEY,) == shop.office.security.keyring.keys
    assert {"trust.refused.signature": 3, "trust.refused.unordered_key": 1} == shop.office.counters()


def test_replayed_rotation_order_is_refused_after_a_restart(shop: Shop) -> None:
    shop.revoke_till()
    recorded = shop.signed.records
    shop.revoke_till(NEWEST_KEY)
    office = shop.start("office")
    ask(shop.stock, office, records=recorded, gossip_key=NEW_KEY)

    assert (NEWEST_KEY,) == office.security.keyring.keys
    assert {"trust.refused.outdated_record": 1, "trust.refused.unordered_key": 1} == office.counters()


def test_order_does_not_undo_a_later_rotation_by_hand(shop: Shop) -> None:
    shop.revoke_till()
    shop.office.security.keyring.install(NEWEST_KEY)
    shop.office.security.keyring.use(NEWEST_KEY)
    shop.office.security.keys_changed()
    office = shop.start("office")
    office.apply(shop.signed.records, NEW_KEY)

    assert NEWEST_KEY == office.security.keyring.keys[0]


def test_new_key_goes_only_to_a_trusted_node_that_has_stored_the_records(shop: Shop) -> None:
    shop.revoke_till()

    assert b"" == ask(shop.till, shop.office, records=shop.signed.records, lacks_key=True).gossip_key
    assert b"" == ask(shop.stock, shop.office, lacks_key=True).gossip_key
    assert b"" == ask(shop.stock, shop.office, is_stored=False).gossip_key
    ask(shop.stock, shop.office)
    assert (NEW_KEY,) == shop.stock.security.keyring.keys


def test_node_uses_a_new_key_that_it_cannot_save_yet(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    shop.revoke_till()
    stock = shop.enrol("stock", age_days=0)
    ask(stock, shop.office)
    with monkeypatch.context() as patch:
        patch.setattr(files, "sync", Mock(side_effect=OSError(errno.ENOSPC, "No space left on device")))
        ask(stock, shop.office)
    assert (NEW_KEY,) == stock.security.keyring.keys
    assert stock.lacks_key

    ask(stock, shop.office)
    assert (NEW_KEY,) == shop.start("stock").security.keyring.keys
    assert [] == stock.security.warnings()


def test_node_warns_of_a_rotation_that_was_interrupted(shop: Shop) -> None:
    shop.signed.rotate(shop.authority, NEW_KEY)
    shop.office.apply(shop.signed.records)

    assert "repeat crdtmesh members revoke" in shop.start("office").security.warnings()[0]


def test_link_waits_until_the_records_are_merged(shop: Shop) -> None:
    shop.revoke_till()
    hello = TrustGreeter(shop.office, PlainGreeter()).capabilities()
    greeter = TrustGreeter(shop.stock, PlainGreeter())
    assert "revocation list" in greeter.meets("office", hello)

    ask(shop.stock, shop.office)
    assert "" == greeter.meets("office", hello)


def test_ban_covers_a_renewed_certificate_and_a_readmission_only_the_new_key(shop: Shop) -> None:
    shop.till.security.install(ask_renewal(shop.till, shop.office).certificate)
    stolen = peer(shop.till)
    shop.revoke_till()
    assert shop.office.is_banned(stolen)

    replacement = shop.enrol("till")
    shop.signed.readmit(shop.authority, *peer(replacement))
    replacement.apply(shop.signed.records)
    replacement.security.install(ask_renewal(replacement, shop.office).certificate)
    assert not shop.office.is_banned(peer(replacement))
    assert shop.office.is_banned(stolen)


def test_open_link_is_refused_once_its_certificate_is_revoked_or_has_expired(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    links = shop.office.security.links
    own, other = links.channel(dials=True), shop.till.security.links.channel(dials=False)
    other.receive(own.take_outgoing())
    own.receive(other.take_outgoing())
    assert links.certificate_refusal(own, dialled="till") is None

    with monkeypatch.context() as patch:
        patch.setattr(time, "time", lambda: shop.till.security.validity.end_s)
        assert "expired" in links.certificate_refusal(own, dialled="till")
    shop.revoke_till()
    assert "revoked" in links.certificate_refusal(own, dialled="till")


async def test_rotation_ends_streams_that_were_opened_with_a_ticket_of_the_old_key(shop: Shop) -> None:
    access = shop.office.security.access
    text = sign_ticket(Ticket(("shop/*",), frozenset({"write"}), int(time.time()) + 60, "local"), OLD_KEY)
    access.enter("documents", is_local=False, foreign="origin", authorization=f"Bearer {text}")
    ended = []
    with access.lasting(lambda: ended.append(True)):
        access.recheck()
        assert not ended
        shop.revoke_till()

    assert ended


def test_running_node_restores_a_deleted_list(shop: Shop) -> None:
    shop.revoke_till()
    (shop.folder / "office/revocations.txt").unlink()
    shop.office.security.refresh()

    assert shop.start("office").is_banned(peer(shop.till))


async def test_revoked_client_certificate_ends_its_streams_and_is_refused(shop: Shop) -> None:
    access, holder = shop.office.security.access, Name("shop", "client", "scanner")
    credentials = {"is_local": False, "foreign": "via", "uris": [holder.uri]}
    access.enter("crdtmesh.v1.State/Watch", **credentials)
    ended = []
    with access.lasting(lambda: ended.append(True)):
        shop.signed.revoke(shop.authority, holder)
        shop.office.apply(shop.signed.records)

    assert [True] == ended
    with pytest.raises(Forbidden, match="revoked"):
        access.enter("crdtmesh.v1.State/Get", **credentials)


def test_power_cut_at_any_write_leaves_files_that_work(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    shop.revoke_till()
    folder, images = shop.folder / "stock", []

    def save_image(handle: int) -> None:
        """Copies the folder as a power cut would leave it: the file that is being synced has lost its contents."""
        images.append(shutil.copytree(folder, shop.folder / f"image-{len(images)}"))
        for path in folder.rglob("*"):
            if path.is_file() and os.path.samestat(path.stat(), os.fstat(handle)):
                (images[-1] / path.relative_to(folder)).write_bytes(b"")

    def catch_up(node: Trust) -> None:
        ask(node, shop.office)
        with contextlib.suppress(IdentityError):  # it is renewed already
            node.security.install(ask_renewal(node, shop.office).certificate)

    with monkeypatch.context() as patch:
        patch.setattr(files, "sync", save_image)
        catch_up(shop.stock)

    assert 6 <= len(images)
    for image in images:
        shutil.rmtree(folder)
        image.rename(folder)
        stock = shop.start("stock")
        assert stock.is_banned(peer(shop.till)) or (OLD_KEY,) == stock.security.keyring.keys
        catch_up(stock)
        assert (NEW_KEY,) == stock.security.keyring.keys
        assert [] == stock.security.warnings()
