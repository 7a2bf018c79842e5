"""The trust exchange: two nodes merge their revocation lists, pass on a rotated gossip key, and renew a certificate.

An exchange is one request and one response over mutual TLS, with the certificates of the peer links. It has a
connection of its own on the gossip port (`trust_streams`), because a node that missed a rotation can't gossip, and
therefore has no members and no links. It knows only the gossip addresses that discovery gives it.

Records carry the CA's signature, so any node may relay them. The gossip key goes only to a node that is not banned and
has stored all records, so that node will never pass it to a banned node.
"""

import logging
import time
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final, NamedTuple

from crdtmesh.identity.errors import IdentityError, RenewalRefused
from crdtmesh.identity.names import Name
from crdtmesh.identity.revocations import SignedRevocation, digest_of, gossip_key_hash
from crdtmesh.identity.trust_messages import TrustMessage
from crdtmesh.node.security.security import NodeSecurity
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)
_LOGS_PER_S: Final = 0.1


class Peer(NamedTuple):
    """The other node of an exchange, and the certificate with which it has authenticated."""

    name: Name
    certificate: bytes


class Trust:
    """Composes and handles the messages of one node.

    Args:
        is_member: returns whether a node currently belongs to the mesh. Only members get their certificates renewed.

    Attributes:
        seen: for each node, the digest of its list when this node last merged it.
    """

    def __init__(self, security: NodeSecurity, *, is_member: Callable[[str], bool]) -> None:
        self.security = security
        self.seen: dict[str, str] = {}
        self._list = security.revocations
        self._is_member = is_member
        self._refused: Counter[str] = Counter()
        self._log_limit = logs.RateLimit(_LOGS_PER_S)

    @property
    def lacks_key(self) -> bool:
        """Whether this node has a rotation order that it has not carried out."""
        return self.security.lacks_key

    @property
    def is_stored(self) -> bool:
        """Whether the list is on disk, and a new gossip key could be saved too."""
        return self._list.is_stored and self.security.can_save_keys()

    def is_banned(self, peer: Peer) -> bool:
        """Returns whether the list refuses a peer's certificate."""
        return self._list.bans(peer.name, peer.certificate)

    def has_confirmed(self, message: TrustMessage) -> bool:
        """Returns whether the sender of a message has stored all records of this node."""
        return message.is_stored and {*message.records} >= {*self._list.records}

    def compose(self, peer: Peer, received: TrustMessage | None) -> TrustMessage:
        """Returns the message for a peer, given its last message. A banned peer learns only of its own ban."""
        if self.is_banned(peer):
            return TrustMessage(records=_about(peer, self._list.records))
        gets_key = received is not None and received.lacks_key and self.has_confirmed(received)
        return TrustMessage(
            records=self._list.records,
            is_stored=self.is_stored,
            lacks_key=self.lacks_key,
            gossip_key=self._ordered_key() if gets_key else b"",
            time_s=int(time.time()),
        )

    def receive(self, peer: Peer, message: TrustMessage) -> None:
        """Applies the records and the key in a peer's message."""
        if self.is_banned(peer):
            self.apply(_about(peer, message.records))  # it may bring its own readmission
        if self.is_banned(peer):
            self.refuse("revoked", peer.name.name)
            return
        self.apply(message.records, message.gossip_key, source=peer.name.name)
        self.seen[peer.name.name] = digest_of(message.records)

    def respond(self, peer: Peer, request: TrustMessage) -> TrustMessage:
        """Handles a request, and returns the response."""
        self.receive(peer, request)
        response = self.compose(peer, request)
        if not request.signing_request or not self.security.is_issuer or self.is_banned(peer):
            return response
        try:
            return replace(response, certificate=self._renew(peer, request))
        except IdentityError as error:
            self.refuse_renewal(error, peer.name.name)
            return replace(response, refusal=str(error))

    def apply(self, records: Iterable[SignedRevocation], gossip_key: bytes = b"", *, source: str = "") -> None:
        """Merges, enforces and stores records, and switches to a gossip key if the newest order names it."""
        self.security.refresh()  # a command, or another node on this machine, may have written the files
        for reason in self._list.merge(records):
            self.refuse(reason, source)
        self.security.enforce_revocations()
        if not gossip_key:
            return
        order = self._list.order
        if order is None or order.key_hash != gossip_key_hash(gossip_key):
            self.refuse("unordered_key", source)
        elif self.lacks_key and self._list.is_stored:
            self.security.rotate_to(gossip_key)

    def refuse(self, reason: str, source: str) -> None:
        """Counts a refusal, and logs it at a limited rate."""
        self._refused[reason] += 1
        # Every node that was away sends outdated records.
        if reason != "outdated_record" and self._log_limit():
            logs.event(_LOG, logging.WARNING, "trust.refused", reason=reason, source=source)

    def refuse_renewal(self, error: IdentityError, source: str) -> None:
        """Counts a signing request or a new certificate that was refused."""
        self.refuse(error.reason if isinstance(error, RenewalRefused) else "renewal_failed", source)

    def counters(self) -> dict[str, int]:
        """Returns the refusals since the start, under the names that `status` shows."""
        return {f"trust.refused.{reason}": count for reason, count in sorted(self._refused.items())}

    def _renew(self, peer: Peer, request: TrustMessage) -> bytes:
        if not self._is_member(peer.name.name):
            raise RenewalRefused("not_a_member", f"{peer.name.name} is not a member of the mesh")
        return self.security.issue(request.signing_request, peer.name, peer.certificate, witness_s=request.time_s)

    def _ordered_key(self) -> bytes:
        order, keyring = self._list.order, self.security.keyring
        if order is None or keyring is None:
            return b""
        return next((key for key in keyring.keys if gossip_key_hash(key) == order.key_hash), b"")


def _about(peer: Peer, records: Iterable[SignedRevocation]) -> tuple[SignedRevocation, ...]:
    """Returns at most one record about a peer, so that a banned peer can cause only one signature check."""
    return tuple(record for record in records if record.subject == peer.name.uri)[:1]
