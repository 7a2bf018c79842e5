"""The interface of encrypted channels, and the check for loopback addresses, which need no encryption.

A link without certificates does not authenticate its peer, so the operator must explicitly allow such links beyond
loopback. `crdtmesh.node.security` enforces this.
"""

from __future__ import annotations

import ipaddress
from typing import TYPE_CHECKING, Protocol

from crdtmesh.links.options import LinkIdentity

if TYPE_CHECKING:
    from crdtmesh.links.tls import TlsChannel


def is_loopback(bind: str) -> bool:
    """Returns whether an address is reachable only from this machine.

    Args:
        bind: an IP address, or `localhost`. Other names may resolve to anything and count as beyond loopback.
    """
    if bind == "localhost":
        return True
    try:
        address = ipaddress.ip_address(bind)
    except ValueError:
        return False
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return (mapped or address).is_loopback


class LinkSecurity(Protocol):
    """Encrypts connections, and checks that the channel authenticates the name in a hello."""

    def channel(self, *, dials: bool) -> TlsChannel | None:
        """Returns the TLS channel for a new connection, or None for plain TCP."""

    def certificate_refusal(self, channel: TlsChannel | None, *, dialled: str | None) -> str | None:
        """Returns why a channel's peer must be rejected before its hello is read, or None to accept it.

        Args:
            dialled: the node that was dialled; None for an accepted connection.
        """

    def refusal(self, peer: LinkIdentity, channel: TlsChannel | None) -> str | None:
        """Returns why the channel does not authenticate its other end as `peer`, or None if it does."""


class PlainLinks:
    """No encryption or authentication. Used on loopback, or if the operator passed `--insecure`."""

    def channel(self, *, dials: bool) -> TlsChannel | None:
        """Returns None, which selects plain TCP."""
        return None

    def certificate_refusal(self, channel: TlsChannel | None, *, dialled: str | None) -> str | None:
        """Accepts every peer."""
        return None

    def refusal(self, peer: LinkIdentity, channel: TlsChannel | None) -> str | None:
        """Accepts every name."""
        return None
