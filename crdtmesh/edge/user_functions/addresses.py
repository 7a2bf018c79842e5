"""The callback policy: at which addresses the node may call a user function (an actor host over HTTP).

The node connects to whatever address a registration or a setting names. Without limits, a client could make it call
cloud metadata services, other services or its own ports (server-side request forgery). The rules are:

- Only loopback is allowed, unless a setting allows another network.
- Metadata services, multicast and similar addresses are never allowed.
- A name is resolved once, and all its addresses are checked. Connections go to these addresses, so a later DNS change
  has no effect.

`client` makes the calls.
"""

from __future__ import annotations

import asyncio
import ipaddress
import re
import socket
from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Final, TypeAlias

from crdtmesh.common.networks import Address, AllowedNetwork
from crdtmesh.errors import MeshError

# A service name has one address per container. At most this many are tried.
ADDRESSES_MAX: Final = 16
RESOLVE_TIMEOUT_S: Final = 5.0

# Host names as in RFC 1123, plus underscores, which Compose files use. A host that looks like a number is not a name,
# but a legacy spelling of an IPv4 address (decimal, octal or hexadecimal), which resolvers accept and people overlook.
_NAME: Final = re.compile(
    r"(?=.{1,253}\Z)[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?"
    r"(?:\.[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)*"
)
_NUMBER: Final = re.compile(r"(?:0[xX][0-9A-Fa-f]*|[0-9]+)\Z")

# Metadata services of large clouds that are not link-local. Link-local addresses are all refused anyway.
_METADATA: Final = frozenset(
    map(ipaddress.ip_address, ("100.100.100.200", "168.63.129.16", "192.0.0.192", "fd00:ec2::254", "fd20:ce::254"))
)
_LOOPBACK: Final = (ipaddress.ip_network("127.0.0.0/8"), ipaddress.ip_network("::1/128"))

HOW_TO_ALLOW: Final = "allow it by --callback-allow NETWORK:PORT or CRDTMESH_CALLBACK_ALLOW"


# Returns all addresses for a host and a port.
Resolver: TypeAlias = Callable[[str, int], Awaitable[list[Address]]]


class CallbackRefused(MeshError):
    """A callback address is not allowed, or cannot be resolved. No connection was made, and nothing was changed."""


class Unresolved(CallbackRefused):
    """A name has no address now; it may have one later."""


async def resolve_name(host: str, port: int) -> list[Address]:
    """Resolves a name with the system's resolver.

    Raises:
        Unresolved: the name has none, or the resolver took too long.
    """
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(RESOLVE_TIMEOUT_S):
            found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, proto=socket.IPPROTO_TCP)
    except TimeoutError:
        raise Unresolved(f"callback host {host!r:.64} was not resolved within {RESOLVE_TIMEOUT_S:.0f} s") from None
    except (OSError, UnicodeError) as error:
        raise Unresolved(f"callback host {host!r:.64} can't be resolved: {error}; name another") from None
    addresses = dict.fromkeys(ipaddress.ip_address(item[4][0]) for item in found)
    return list(addresses)[:ADDRESSES_MAX]


@dataclass(frozen=True, slots=True)
class Target:
    """Host and port of an HTTP actor host, with the IP addresses that passed the policy, in the resolver's order."""

    host: str
    port: int
    addresses: tuple[str, ...]

    @property
    def authority(self) -> str:
        """`HOST:PORT` as it was given; names the user function in messages and in the Host header."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class CallbackPolicy:
    """Decides at which addresses a node may call user functions (actor hosts over HTTP).

    Args:
        allowed: the networks that are allowed in addition to loopback.
        own_ports: returns this node's ports. They are refused on every host, because peers probably use them too.
        resolve: returns the addresses of a name.
    """

    def __init__(
        self,
        allowed: Iterable[AllowedNetwork],
        own_ports: Callable[[], Collection[int]],
        *,
        resolve: Resolver = resolve_name,
    ) -> None:
        self._resolve = resolve
        self._allowed = (*map(AllowedNetwork, _LOOPBACK), *allowed)
        self._own_ports = own_ports

    async def target(self, host: str, port: int, *, is_remote: bool = False) -> Target:
        """Resolves a host and checks all of its addresses.

        Args:
            host: an IP address or a name.
            port: the port of the user function.
            is_remote: whether a client on another machine named the host. Loopback is then refused.

        Raises:
            CallbackRefused: the host may not be called. The message gives the remedy.
        """
        if not 1 <= port <= 65_535:
            raise CallbackRefused(f"callback port 1 to 65535 expected, got {port}; name the user function's port")
        self._check_port(port)
        literal = _literal(host)
        if literal is not None:
            self.check(literal, port, is_remote=is_remote)
            return Target(host, port, (str(literal),))
        if _NAME.fullmatch(host) is None or _NUMBER.fullmatch(host.rpartition(".")[2]):
            raise CallbackRefused(
                f"callback host: an IP address or a name expected, got {host[:64]!r}; write IPv4 as 127.0.0.1"
            )
        addresses = await self._resolve(host, port)
        for address in addresses:
            self.check(address, port, is_remote=is_remote)
        return Target(host, port, tuple(map(str, addresses)))

    def check(self, address: Address, port: int, *, is_remote: bool = False) -> None:
        """Refuses an address at which no user function may be called. The arguments are those of `target`.

        Raises:
            CallbackRefused: the address is not allowed. The message gives the remedy.
        """
        real = _unmapped(address)
        self._check_port(port)
        kind = _never(real)
        if kind is not None:
            raise CallbackRefused(
                f"callback address {real} is {kind}: no user function is called there; name the address it listens on"
            )
        if is_remote and real.is_loopback:
            raise CallbackRefused(
                f"callback address {real} is this machine's own, and the registration came from another; register from "
                "here, or leave the callback to --user-function-host and --user-function-port"
            )
        if not any(entry.covers(real, port) for entry in self._allowed):
            raise CallbackRefused(
                f"callback address {real}, port {port}, is neither loopback nor allowed; {HOW_TO_ALLOW}"
            )

    def _check_port(self, port: int) -> None:
        if port in self._own_ports():
            raise CallbackRefused(
                f"callback port {port} is this node's own; let the user function listen on another, and name it by "
                "--user-function-port or CRDTMESH_USER_FUNCTION_PORT"
            )


def _literal(host: str) -> Address | None:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    if isinstance(address, ipaddress.IPv6Address) and address.scope_id is not None:
        raise CallbackRefused(f"callback address {host[:64]!r} has a zone; name one that is valid without")
    return address


def _unmapped(address: Address) -> Address:
    """Returns the IPv4 address in an IPv4-mapped IPv6 address, to which connections go. Others are unchanged."""
    if isinstance(address, ipaddress.IPv6Address):
        return address.ipv4_mapped or address
    return address


def _never(address: Address) -> str | None:
    """Returns why no setting can allow this address, or None if one can."""
    if address in _METADATA:
        return "a cloud's metadata service"
    if address.is_unspecified:
        return "no address to connect to, only a wildcard for listening"
    if address.is_link_local:
        return "link-local, where clouds have their metadata service"
    if address.is_multicast:
        return "multicast"
    if isinstance(address, ipaddress.IPv4Address):
        return "reserved" if address.is_reserved or int(address) >> 24 == 0 else None
    # IPv6 addresses that embed an IPv4 address are refused. They must be written as IPv4.
    embeds = address.sixtofour or address.teredo or address in _NAT64 or address in _COMPATIBLE
    return "an IPv6 encoding of an IPv4 address" if embeds and not address.is_loopback else None


_NAT64: Final = ipaddress.IPv6Network("64:ff9b::/96")
_COMPATIBLE: Final = ipaddress.IPv6Network("::/96")
