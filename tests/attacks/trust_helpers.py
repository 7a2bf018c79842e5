"""What `test_trust` shares with other tests."""

from __future__ import annotations

import datetime as dt
from dataclasses import replace
from pathlib import Path
from typing import Any

from crdtmesh.config.settings import NodeConfig
from crdtmesh.identity.authority import Authority, new_request
from crdtmesh.identity.files import write_secret
from crdtmesh.identity.keys import encode_keys
from crdtmesh.identity.names import Name
from crdtmesh.identity.revocations import RevocationList
from crdtmesh.identity.trust_messages import TrustMessage
from crdtmesh.node.security.security import NodeSecurity
from crdtmesh.node.security.trust import Peer, Trust
from crdtmesh.node.security.trust_streams import AcceptedExchange

DAY_S = 86_400
OLD_KEY, NEW_KEY, NEWEST_KEY = (bytes([number]) * 32 for number in range(3))


def days_ago(days: int) -> dt.datetime:
    return dt.datetime.now(dt.UTC) - dt.timedelta(days=days)


class Shop:
    """A CA, the operator's revocation list, and three machines whose certificates are due. The office has the key."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.authority = Authority.new("shop", now=days_ago(1_000))
        self.signed = RevocationList(folder / "signed", "shop", self.authority.certificate)
        self.members = {"office", "till", "stock"}
        write_secret(folder / "office/authority.key", self.authority.key)
        self.office, self.till, self.stock = map(self.enrol, ("office", "till", "stock"))

    def enrol(self, name: str, age_days: int = 300) -> Trust:
        request = new_request(name)
        certificate = self.authority.sign(request.signing_request, Name("shop", "node", name), now=days_ago(age_days))
        for file, data in (
            (f"nodes/{name}.pem", request.bundle(certificate)),
            ("authority.pem", self.authority.certificate),
            ("gossip.keys", encode_keys([OLD_KEY])),
        ):
            write_secret(self.folder / name / file, data, replaces=True)
        return self.start(name)

    def start(self, name: str, **settings: Any) -> Trust:
        config = NodeConfig(name=name, cluster="shop", identity_dir=self.folder / name, **settings)
        return Trust(NodeSecurity(config), is_member=self.members.__contains__)

    def revoke_till(self, key: bytes = NEW_KEY) -> None:
        self.signed.revoke(self.authority, self.till.security.name)
        self.signed.rotate(self.authority, key)
        self.office.apply(self.signed.records, key)


def peer(node: Trust) -> Peer:
    return Peer(node.security.name, node.security.certificate)


def ask(sender: Trust, receiver: Trust, **changes: Any) -> TrustMessage:
    """Runs one round of an exchange, with some fields of the request changed, and returns the response."""
    request = replace(sender.compose(peer(receiver), None), **changes)
    response = receiver.respond(peer(sender), TrustMessage.decode(request.encode()))
    sender.receive(peer(receiver), response)
    return response


def ask_renewal(sender: Trust, receiver: Trust, **changes: Any) -> TrustMessage:
    return ask(sender, receiver, signing_request=sender.security.signing_request(), **changes)


def over_tls(sender: Trust, receiver: Trust, data: bytes) -> bytes:
    channel, accepted = sender.security.links.channel(dials=True), AcceptedExchange(receiver, "memory")
    channel.receive(accepted.receive(channel.take_outgoing()))
    channel.seal(data)
    return channel.receive(accepted.receive(channel.take_outgoing()))
