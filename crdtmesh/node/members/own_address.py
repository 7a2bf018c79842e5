"""This machine's addresses: guesses the address to advertise, and finds its replacement when it changes."""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import ifaddr

from crdtmesh.common.networks import address_failure
from crdtmesh.common.operating_system import loopback_remedy
from crdtmesh.config.settings import NodeConfig, how_to_set
from crdtmesh.errors import ConfigError, StartError

# Linux only.
_INTERFACES: Final = Path("/sys/class/net")

# Multicast addresses of mDNS, used only for a route lookup, which sends nothing. The IPv6 address is site-local,
# because a link-local address has no route unless an interface is given.
_PROBE_ADDRESSES: Final = {4: ("224.0.0.251", 5353), 6: ("ff05::fb", 5353)}


def guess_address(version: int) -> str:
    """Returns the IPv4 or IPv6 address at which the local network reaches this machine.

    This is the source address of the route to the network. Without such a route, it is an address of an interface that
    is up.

    Raises:
        ConfigError: there is no network.
    """
    found = _from_route(version) or _on_an_interface(version, addresses())
    if found is not None:
        return found
    other, bind = (6, "::") if version == 4 else (4, "0.0.0.0")  # noqa: S104 - only used in a message
    message = f"advertise: no network found to guess an IPv{version} address from; set it by {how_to_set('advertise')}"
    if _on_an_interface(other, addresses()) is not None:
        message += f"; this machine's network speaks IPv{other}: to use that, set bind to {bind}"
    raise ConfigError(message)


def _from_route(version: int) -> str | None:
    """Returns the source address that the kernel would use, or None if other machines can't use it."""
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with contextlib.suppress(OSError), contextlib.closing(socket.socket(family, socket.SOCK_DGRAM)) as probe:
        probe.connect(_PROBE_ADDRESSES[version])
        found = str(probe.getsockname()[0])
        if _is_externally_usable(found):
            return found
    return None


def _on_an_interface(version: int, known: Mapping[str, str]) -> str | None:
    """Returns an address of an interface that is up. Bridges and link-local addresses are the last choice."""
    usable = [
        address
        for address, name in known.items()
        if ipaddress.ip_address(address).version == version and _is_externally_usable(address) and _is_up(name)
    ]
    return min(
        usable,
        key=lambda address: (_is_bridge(known[address]), ipaddress.ip_address(address).is_link_local),
        default=None,
    )


def _is_externally_usable(host: str) -> bool:
    """Whether other machines can use an address as it is written."""
    address = ipaddress.ip_address(host)
    is_scoped = address.version == 6 and address.is_link_local
    return not (address.is_loopback or address.is_unspecified or is_scoped)


def _is_up(interface: str) -> bool:
    """Returns whether an interface has a carrier. Returns True if that is unknown."""
    try:
        return (_INTERFACES / interface / "operstate").read_text().strip() != "down"
    except OSError:
        return True


def _is_bridge(interface: str) -> bool:
    """Returns whether an interface is a bridge, such as those that container runtimes create."""
    return (_INTERFACES / interface / "bridge").exists()


def addresses() -> dict[str, str]:
    """The IP addresses of this machine now, each with the name of its interface."""
    return {
        ip.ip if isinstance(ip.ip, str) else ip.ip[0]: adapter.name
        for adapter in ifaddr.get_adapters()
        for ip in adapter.ips
    }


def successor(host: str, interface: str | None, known: Mapping[str, str]) -> str | None:
    """Returns the address to announce: `host` if it still exists, else a new address of its interface, else None.

    Another interface is never chosen, because with the network unplugged only a container bridge might be left.

    Args:
        host: the address that the node announces.
        interface: the interface that last had this address.
        known: the current result of `addresses`.
    """
    address = ipaddress.ip_address(host)
    if host in known or address.is_loopback:  # all of 127.0.0.0/8 is local, but only one address is listed
        return host
    for other, name in known.items():
        found = ipaddress.ip_address(other)
        if name == interface and found.version == address.version and not found.is_link_local:
            return other
    return None


def require_own(config: NodeConfig) -> None:
    """Rejects a bind address that this machine doesn't have, such as one copied from an example.

    Raises:
        ConfigError: names the setting, and the addresses that there are.
    """
    for setting, host in (("bind", config.bind), ("api_bind", config.api_address)):
        try:
            with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
                probe.bind((host, 0))
        except OSError as error:
            if error.errno != errno.EADDRNOTAVAIL:
                continue  # the server that binds this address reports the error
            own = ", ".join(filter(_is_externally_usable, addresses())) or "none beyond loopback"
            remedy = loopback_remedy(host) or f"set it by {how_to_set(setting)}"
            raise ConfigError(f"{setting}: {host} is no address of this machine, which has {own}; {remedy}") from None


def link_port_taken(config: NodeConfig, error: OSError) -> StartError:
    """Returns the error for a link port that can't be bound, with a remedy."""
    second = "; a second node on this machine may --bind 127.0.0.2" if config.bind == "127.0.0.1" else ""
    return StartError(
        f"link port {config.link_port} on {config.bind} is not available: {address_failure(error)}; "
        f"set another by {how_to_set('link_port')}{second}"
    )
