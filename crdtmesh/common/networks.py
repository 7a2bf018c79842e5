"""Network helpers: allow-list entries from settings, listening sockets, and messages for addresses that fail."""

import ipaddress
import os
import re
import socket
from dataclasses import dataclass
from typing import Final, Self, TypeAlias
lazy from urllib.parse import urlsplit

from crdtmesh.common.operating_system import allow_absent_address

Address: TypeAlias = ipaddress.IPv4Address | ipaddress.IPv6Address
Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network

PORT_MAX: Final = 65_535
LOOPBACK: Final = "127.0.0.1"

_ORIGIN: Final = re.compile(r"(?P<scheme>https?)://(?P<host>\[[0-9a-f:.]+\]|[a-z0-9._-]+)(?::(?P<port>[0-9]{1,5}))?/?")
_ENTRY: Final = re.compile(
    r"(?:\[(?P<v6>[0-9A-Fa-f:./]+)\]|(?P<v4>[0-9./]+))(?::(?P<first>\d{1,5})(?:-(?P<last>\d{1,5}))?)?"
)


@dataclass(frozen=True, slots=True)
class AllowedNetwork:
    """An allow-list entry: a network and the range of ports that may be connected to."""

    network: Network
    port_first: int = 1
    port_last: int = PORT_MAX

    @classmethod
    def parse(cls, text: str) -> Self:
        """Reads `NETWORK`, `NETWORK:PORT` or `NETWORK:FIRST-LAST`; IPv6 with ports in brackets: `[fd00::/8]:8090`.

        Raises:
            ValueError: the text has none of these formats.
        """
        match = _ENTRY.fullmatch(text)
        if match is None:
            return cls(ipaddress.ip_network(text))
        network = ipaddress.ip_network(match["v6"] or match["v4"])
        if match["first"] is None:
            return cls(network)
        first = int(match["first"])
        last = int(match["last"] or first)
        if not 1 <= first <= last <= PORT_MAX:
            raise ValueError(f"ports 1 to {PORT_MAX} in order expected, got {text!r:.64}")
        return cls(network, first, last)

    def covers(self, address: Address, port: int) -> bool:
        """Returns whether this entry allows the address and port."""
        return address in self.network and self.port_first <= port <= self.port_last


def joined(host: str, port: int) -> str:
    """Formats an address as `HOST:PORT`, or `[V6]:PORT` for IPv6."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def origin_in(url: str) -> str:
    """Returns the URL of a website's root as browsers write its origin.

    Raises:
        ValueError: it is not such a URL.
    """
    found = _ORIGIN.fullmatch(url.strip().lower())
    if found is None or int(found["port"] or 0) > PORT_MAX:
        raise ValueError(f"expected a URL without a path, such as https://inn.example:9080, got {url!r:.64}")
    is_implied = found["port"] in (None, "443" if found["scheme"] == "https" else "80")
    return f"{found['scheme']}://{found['host']}" + ("" if is_implied else f":{found['port']}")


def is_loopback_url(url: str) -> bool:
    """Whether a URL leads to the machine on which it is opened."""
    host = urlsplit(url).hostname or ""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def listening(host: str, port: int) -> socket.socket:
    """Returns a listening socket. `::` also listens on IPv4, and only on IPv4 if dual-stack is unavailable.

    Raises:
        OSError: the address cannot be bound.
    """
    if ":" not in host:
        return socket.create_server((host, port))
    is_for_both = ipaddress.ip_address(host).is_unspecified
    if is_for_both and not socket.has_dualstack_ipv6():
        return socket.create_server(("0.0.0.0", port))  # noqa: S104 - the operator asked for all addresses
    return socket.create_server((host, port), family=socket.AF_INET6, dualstack_ipv6=is_for_both)


def listening_ahead(host: str, port: int) -> socket.socket:
    """Returns a socket that listens at an address which the machine will get later. Needs `CAN_BIND_ABSENT`.

    Raises:
        OSError: the port cannot be bound.
    """
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        allow_absent_address(listener)
        listener.bind((host, port))
        listener.listen()
    except OSError:
        listener.close()
        raise
    return listener


def is_loopback_peer(text: str) -> bool:
    """Whether an address is loopback, including the form `::ffff:127.0.0.1` that dual-stack sockets report."""
    address = ipaddress.ip_address(text.partition("%")[0])
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return (mapped or address).is_loopback


def is_own_address(text: str) -> bool:
    """Whether an IP address belongs to this machine. The system sends from such an address when it sends to it."""
    try:
        if is_loopback_peer(text):
            return True
        host = text.removeprefix("::ffff:")
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((host, PORT_MAX))  # only chooses a route, and sends nothing
            return bool(probe.getsockname()[0] == probe.getpeername()[0])
    except OSError, ValueError:
        return False


def address_failure(error: OSError) -> str:
    """Returns the system's message for an address error, without the address that asyncio prepends."""
    number = error.errno or 0  # negative for resolver errors, which `strerror` does not know
    return os.strerror(number) if number > 0 else error.strerror or str(error)
