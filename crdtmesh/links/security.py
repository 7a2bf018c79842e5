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
    """Whether only this machine reaches an address.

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
    """How connections are encrypted, and how the name in a hello is proved by the channel."""

    def channel(self, *, dials: bool) -> TlsChannel | None:
        """For a new connection; None for plain TCP."""

    def stranger(self, channel: TlsChannel | None, *, dialled: str | None) -> str | None:
        """Why the other end of a channel may not speak at all; None when it may.

        Args:
            dialled: the node that was dialled; None for an accepted connection.
        """

    def refusal(self, peer: LinkIdentity, channel: TlsChannel | None) -> str | None:
        """Why the channel does not prove that its other end is `peer`; None when it does."""


class PlainLinks:
    """No encryption and no proof: loopback, or a network whose operator wrote `--insecure`."""

    def channel(self, *, dials: bool) -> TlsChannel | None:
        """Plain TCP."""
        return None

    def stranger(self, channel: TlsChannel | None, *, dialled: str | None) -> str | None:
        """Everyone may speak."""
        return None

    def refusal(self, peer: LinkIdentity, channel: TlsChannel | None) -> str | None:
        """Everyone is believed."""
        return None
