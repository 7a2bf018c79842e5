"""Refuses a cluster's first store in a database if a default, which nobody has chosen, would lose or expose its data.

Later stores are not checked, because rollouts, added nodes and recoveries create them.
"""

import ipaddress
import os
from typing import Final

from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.persistence.errors import StoreUnusable
from crdtmesh.persistence.sql.connection import Connection

# Loopback, RFC 1918, shared, link-local and unique local addresses. `is_private` differs between Python versions.
_PRIVATE_V4: Final = ("127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16")
_PRIVATE: Final = tuple(map(ipaddress.ip_network, (*_PRIVATE_V4, "::1", "fe80::/10", "fc00::/7")))


def check_first_store(connection: Connection, url: DatabaseUrl, *, is_encrypted: bool) -> None:
    """Raises `StoreUnusable` for an unsynced binary log, or for plain text on a public network."""
    if connection.has_unsynced_log():
        raise StoreUnusable(
            f"{url} has a binary log with sync_binlog = 0, so a power failure can undo acknowledged writes; "
            "set sync_binlog = 1 on the server"
        )
    is_chosen = "sslmode" in url.options or bool(os.environ.get("PGSSLMODE"))
    if connection.plain_address and not (is_chosen or is_encrypted or _is_private(connection.plain_address)):
        raise StoreUnusable(
            f"{url} has no TLS, and its address {connection.plain_address} is public; turn TLS on, use a storage key, "
            "or add sslmode=disable to the URL if the network is private"
        )


def _is_private(text: str) -> bool:
    address = ipaddress.ip_address(text)
    if isinstance(address, ipaddress.IPv6Address):
        address = address.ipv4_mapped or address
    return any(address in network for network in _PRIVATE)
