"""Mutual TLS 1.3 between two nodes, as a state machine over bytes, without sockets or timers.

Both sides present a certificate that the cluster's authority signed and that names a node of this cluster. The
certificate is checked as soon as the channel is up, before the first byte of a session is read. A peer that fails the
check is disconnected without an alert, so only the checking side logs the reason.

This module uses memory buffers instead of asyncio's TLS support, which hides failed handshakes from the accepting side,
reports a connection only after it is secured, and holds 256 KiB for each connection.
"""

from __future__ import annotations

import datetime as dt
import ssl
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from crdtmesh.common.pem_files import load_files
from crdtmesh.common.text_files import UnreadableText
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.names import Name, name_in
from crdtmesh.links.errors import TlsFailed, bounded
from crdtmesh.links.options import LinkIdentity

# One record holds at most 16 KiB.
_READ_SIZE_BYTES: Final = 16 * 1024

# X509_V_ERR_CERT_NOT_YET_VALID and _HAS_EXPIRED. Machines without a clock battery often boot with a past date.
_OUT_OF_DATE: Final = (9, 10)
# X509_V_FLAG_NO_CHECK_TIME, which the module `ssl` does not name.
_IGNORE_DATES: Final = 0x200000


class TlsChannel:
    """One TLS connection, seen from one side.

    Args:
        context: holds this node's certificate and the authorities.
        dials: whether this side opened the connection.
    """

    __slots__ = ("_incoming", "_outgoing", "_tls", "is_up")

    def __init__(self, context: ssl.SSLContext, *, dials: bool) -> None:
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=not dials)
        self.is_up = False
        """Whether the handshake is complete, which proves that a trusted authority signed the peer's certificate."""
        self._handshake()

    def receive(self, data: bytes) -> bytes:
        """Decrypts bytes from the peer. Returns the plaintext, which is empty during the handshake.

        Raises:
            TlsFailed: the handshake or decryption failed. The reason must not be sent to the peer.
        """
        self._incoming.write(data)
        if not self.is_up:
            self._handshake()
            if not self.is_up:
                return b""
        tls, incoming = self._tls, self._incoming
        parts = []
        try:
            # Check for pending bytes first, because a read that raises costs as much as decrypting a record.
            while incoming.pending or tls.pending():
                part = tls.read(_READ_SIZE_BYTES)
                if not part:
                    break
                parts.append(part)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            raise TlsFailed(_reason(error)) from None
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def seal(self, data: bytes) -> None:
        """Encrypts bytes and queues them for `take_outgoing`. The handshake must be complete."""
        self._tls.write(data)

    def take_outgoing(self) -> bytes:
        """The encrypted bytes to write now."""
        return self._outgoing.read() if self._outgoing.pending else b""

    @property
    def peer(self) -> Name | None:
        """The name in the peer's certificate, or None if it has no name in our SPIFFE format."""
        return name_in(self._tls.getpeercert())

    @property
    def peer_certificate(self) -> bytes:
        """The peer's certificate, in DER."""
        return self._tls.getpeercert(binary_form=True) or b""

    @property
    def peer_expires_s(self) -> float:
        """When the peer's certificate expires, in seconds since 1970."""
        return ssl.cert_time_to_seconds(str((self._tls.getpeercert() or {})["notAfter"]))

    def _handshake(self) -> None:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return
        except ssl.SSLError as error:
            raise TlsFailed(_reason(error)) from None
        self.is_up = True


class TlsLinks:
    """Mutual TLS for peer links, a `LinkSecurity`: the certificate that a node shows, and the authorities it trusts.

    Args:
        authority: certificates of the cluster's authority, PEM.
        certificate: of this node, PEM.
        key: its private key; None if it is in the certificate's file.
        renewal: instructions for renewing this machine's certificate.
        bans: returns whether a peer's certificate is revoked.
        may_be_outdated: whether to accept files that have expired or are not valid yet. Peers refuse them, and so does
            `reload`.

    Raises:
        IdentityError: a file can't be used, or the certificate does not name this node.
    """

    def __init__(
        self,
        name: Name,
        *,
        authority: Path,
        certificate: Path,
        key: Path | None = None,
        renewal: str = "",
        bans: Callable[[Name, bytes], bool] | None = None,
        may_be_outdated: bool = False,
    ) -> None:
        self._name = name
        self._renewal = renewal or f"crdtmesh certs issue {name.name} --renew"
        self._files = (authority, certificate, key)
        self._bans = bans
        self._contexts = self._load(may_be_outdated=may_be_outdated)

    def reload(self) -> None:
        """Reloads the certificate files for new connections. Existing connections are not affected.

        Raises:
            IdentityError: as for the constructor. The previous certificates stay in use.
        """
        self._contexts = self._load()

    def channel(self, *, dials: bool) -> TlsChannel:
        """A channel for a new connection."""
        return TlsChannel(self._contexts[dials], dials=dials)

    def certificate_refusal(self, channel: TlsChannel | None, *, dialled: str | None) -> str | None:
        """Returns why the peer is not a valid node of this cluster or not the dialled node, or None if it is."""
        peer = channel.peer if channel is not None else None
        if channel is None or peer is None:
            return "certificate with one name spiffe://CLUSTER/node/NAME expected, got none"
        if peer.role != "node" or peer.cluster != self._name.cluster:
            return f"certificate of a node of cluster {self._name.cluster!r} expected, got {peer.uri}"
        if self._bans is not None and self._bans(peer, channel.peer_certificate):
            return f"the certificate of {peer.uri} is revoked"
        if channel.peer_expires_s <= time.time():  # TLS checks this only in the handshake
            return "the certificate with which this link began has expired"
        return None if dialled in (None, peer.name) else _another(dialled, peer)

    def refusal(self, peer: LinkIdentity, channel: TlsChannel | None) -> str | None:
        """Returns why the channel does not authenticate its other end as `peer`, or None if it does."""
        proven = channel.peer if channel is not None else None
        is_proven = proven == Name(self._name.cluster, "node", peer.node)
        return None if is_proven else _another(peer.node, proven)

    def _load(self, *, may_be_outdated: bool = False) -> tuple[ssl.SSLContext, ssl.SSLContext]:
        """Contexts for accepting and for dialling."""
        accepting, dialling = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        authority, certificate, key = self._files
        for context in (accepting, dialling):
            context.minimum_version = ssl.TLSVersion.TLSv1_3
            # Nodes are known by the name in their certificate, not by the address under which they were dialled.
            context.check_hostname = False
            context.verify_mode = ssl.CERT_REQUIRED
            context.verify_flags |= ssl.VERIFY_X509_STRICT
            try:
                load_files(context, certificate, key, authority)
            except (OSError, UnreadableText) as error:
                reason = getattr(error, "strerror", None) or error
                raise IdentityError(
                    f"certificates can't be used ({reason}); looked at {authority}, {certificate}"
                    + (f", {key}" if key is not None else "")
                ) from None
        # Disable session resumption, because it would skip certificate verification.
        accepting.num_tickets = 0
        flags = accepting.verify_flags
        if may_be_outdated:
            accepting.verify_flags = dialling.verify_flags = flags | _IGNORE_DATES
        self._check_own(accepting, dialling)
        accepting.verify_flags = dialling.verify_flags = flags
        return accepting, dialling

    def _check_own(self, accepting: ssl.SSLContext, dialling: ssl.SSLContext) -> None:
        """Runs a TLS handshake with itself, to detect a certificate that peers would reject."""
        try:
            server, client = TlsChannel(accepting, dials=False), TlsChannel(dialling, dials=True)
            for _ in range(3):
                server.receive(client.take_outgoing())
                client.receive(server.take_outgoing())
        except TlsFailed as failed:
            raise IdentityError(
                f"the certificate {self._files[1]} is not one that peers believe: {failed}; for "
                f"another: {self._renewal}"
            ) from None
        shown = client.peer
        if shown != self._name:
            raise IdentityError(
                f"certificate of {self._name.uri} expected in {self._files[1]}, got "
                f"{shown.uri if shown is not None else 'none with such a name'}; for one: "
                f"{self._renewal}; or set --name and --cluster alike"
            )


def _another(expected: str | None, shown: Name | None) -> str:
    return f"certificate of node {bounded(expected)} expected, got {shown.uri if shown is not None else 'none'}"


def _reason(error: ssl.SSLError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        clock = ""
        if error.verify_code in _OUT_OF_DATE:
            clock = f" by this machine's clock, {dt.datetime.now(dt.UTC):%Y-%m-%d %H:%M} UTC (set it, if that is wrong)"
        return f"certificate of this cluster's authority expected: {error.verify_message}{clock}"
    return f"TLS 1.3 expected: {str(error.reason or error).lower().replace('_', ' ')}"
