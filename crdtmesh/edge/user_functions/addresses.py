"""Callback policy: the addresses at which a user function may be called, and how a name becomes an address.

The node connects where a registration or a setting says, so a client that registers could make it call anything within
its reach: cloud metadata, other services, the node's own ports. Hence: loopback only, unless a network is
allowed by setting; never metadata services, multicast and the like; a name is resolved once, each of its addresses is
checked, and connections go to these addresses, so that a later change of the name has no effect.

Calls are made by `client`.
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

# A name of a service has one address for each of its containers; more than these are not tried.
ADDRESSES_MAX: Final = 16
RESOLVE_TIMEOUT_S: Final = 5.0

# RFC 1123; underscores, because compose files have them. A host that looks like a number is not a name but one of the
# old spellings of an IPv4 address (decimal, octal, hexadecimal), which resolvers accept and people overlook.
_NAME: Final = re.compile(
    r"(?=.{1,253}\Z)[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?"
    r"(?:\.[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)*"
)
_NUMBER: Final = re.compile(r"(?:0[xX][0-9A-Fa-f]*|[0-9]+)\Z")

# Instance metadata of the large clouds where it is not link-local (which is refused as a whole).
_METADATA: Final = frozenset(
    map(ipaddress.ip_address, ("100.100.100.200", "168.63.129.16", "192.0.0.192", "fd00:ec2::254", "fd20:ce::254"))
)
_LOOPBACK: Final = (ipaddress.ip_network("127.0.0.0/8"), ipaddress.ip_network("::1/128"))

HOW_TO_ALLOW: Final = "allow it by --callback-allow NETWORK:PORT or CRDTMESH_CALLBACK_ALLOW"


# (host, port): all addresses.
Resolver: TypeAlias = Callable[[str, int], Awaitable[list[Address]]]


class CallbackRefused(MeshError):
    """A user function may not be called there, or its name can't be resolved; nothing was connected to or changed."""


class Unresolved(CallbackRefused):
    """A name has no address now; it may have one later."""


async def resolve_name(host: str, port: int) -> list[Address]:
    """The addresses of a name, by the system's resolver.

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
    """Host and port of a user function, with the addresses that were checked, in the resolver's order."""

    host: str
    port: int
    addresses: tuple[str, ...]

    @property
    def authority(self) -> str:
        """`HOST:PORT` as it was given; names the user function in messages and in the Host header."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class CallbackPolicy:
    """The callback rules of one node.

    Args:
        allowed: networks that are allowed beside loopback.
        own_ports: gives the ports of this node, and so most likely of its peers: never called, wherever they are.
        resolve: gives the addresses of a name.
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
            host: an address or a name.
            port: of the user function.
            is_remote: whether a client on another machine named the host, which may then not be on loopback.

        Raises:
            CallbackRefused: the host may not be called, with the remedy.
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
        """Refuses an address where no user function may be called; arguments as of `target`.

        Raises:
            CallbackRefused: with the remedy.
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
    """The IPv4 address in a mapped IPv6 address, since connections go there; or the address itself."""
    if isinstance(address, ipaddress.IPv6Address):
        return address.ipv4_mapped or address
    return address


def _never(address: Address) -> str | None:
    """Why no setting can allow this address; None if one can."""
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
    # IPv6 forms of IPv4 addresses, which have to be written as IPv4.
    embeds = address.sixtofour or address.teredo or address in _NAT64 or address in _COMPATIBLE
    return "an IPv6 encoding of an IPv4 address" if embeds and not address.is_loopback else None


_NAT64: Final = ipaddress.IPv6Network("64:ff9b::/96")
_COMPATIBLE: Final = ipaddress.IPv6Network("::/96")
