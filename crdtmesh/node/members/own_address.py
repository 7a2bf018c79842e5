"""Addresses of this machine: the one that others use, and the one that follows it when the machine gets another."""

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
from crdtmesh.config.settings import NodeConfig, how_to_set
from crdtmesh.errors import ConfigError, StartError

# Linux only.
_INTERFACES: Final = Path("/sys/class/net")

# Addresses of the multicast range of mDNS: asking the kernel for the way there sends nothing. That of IPv6 is the one
# for a site, since to the one for a link there is no way without an interface.
_PROBE_ADDRESSES: Final = {4: ("224.0.0.251", 5353), 6: ("ff05::fb", 5353)}


def guess_address(version: int) -> str:
    """The address, of IP version 4 or 6, under which the local network finds this machine.

    That is where the way to the network begins; without a gateway, the first address of an interface that is up.

    Raises:
        ConfigError: there is no network.
    """
    found = _from_route(version) or _on_an_interface(version, addresses())
    if found is not None:
        return found
    other, bind = (6, "::") if version == 4 else (4, "0.0.0.0")  # noqa: S104 - only named
    message = f"advertise: no network found to guess an IPv{version} address from; set it by {how_to_set('advertise')}"
    if _on_an_interface(other, addresses()) is not None:
        message += f"; this machine's network speaks IPv{other}: to use that, set bind to {bind}"
    raise ConfigError(message)


def _from_route(version: int) -> str | None:
    """The address that the kernel would send from."""
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    with contextlib.suppress(OSError), contextlib.closing(socket.socket(family, socket.SOCK_DGRAM)) as probe:
        probe.connect(_PROBE_ADDRESSES[version])
        found = str(probe.getsockname()[0])
        if _is_externally_usable(found):
            return found
    return None


def _on_an_interface(version: int, known: Mapping[str, str]) -> str | None:
    """An address of an interface that is up: one of a bridge only if there is no other, one without DHCP likewise."""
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
    """Whether an interface has a carrier; also true where the system does not tell."""
    try:
        return (_INTERFACES / interface / "operstate").read_text().strip() != "down"
    except OSError:
        return True


def _is_bridge(interface: str) -> bool:
    """Whether an interface joins others, as those for containers do."""
    return (_INTERFACES / interface / "bridge").exists()


def addresses() -> dict[str, str]:
    """The IP addresses of this machine now, each with the name of its interface."""
    return {
        ip.ip if isinstance(ip.ip, str) else ip.ip[0]: adapter.name
        for adapter in ifaddr.get_adapters()
        for ip in adapter.ips
    }


def successor(host: str, interface: str | None, known: Mapping[str, str]) -> str | None:
    """The address of a node now: the same one while it is there; None when its interface has none.

    Another interface is never taken: while the cable is out, the one of a bridge for containers would be left.

    Args:
        host: the address that the node announces.
        interface: that had the address.
        known: the result of `addresses` now.
    """
    address = ipaddress.ip_address(host)
    if host in known or address.is_loopback:  # all of 127.0.0.0/8 is here, and only one of it is listed
        return host
    for other, name in known.items():
        found = ipaddress.ip_address(other)
        if name == interface and found.version == address.version and not found.is_link_local:
            return other
    return None


def require_own(config: NodeConfig) -> None:
    """Refuses to listen at an address that this machine doesn't have, such as one from an example.

    Raises:
        ConfigError: names the setting, and the addresses that there are.
    """
    for setting, host in (("bind", config.bind), ("api_bind", config.api_address)):
        try:
            with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
                probe.bind((host, 0))
        except OSError as error:
            if error.errno != errno.EADDRNOTAVAIL:
                continue  # the server that is to listen there says what is wrong
            own = ", ".join(filter(_is_externally_usable, addresses())) or "none beyond loopback"
            raise ConfigError(
                f"{setting}: {host} is no address of this machine, which has {own}; set it by {how_to_set(setting)}"
            ) from None


def link_port_taken(config: NodeConfig, error: OSError) -> StartError:
    """The error of a port for links that is not available, with a remedy."""
    second = "; a second node on this machine may --bind 127.0.0.2" if config.bind == "127.0.0.1" else ""
    return StartError(
        f"link port {config.link_port} on {config.bind} is not available: {address_failure(error)}; "
        f"set another by {how_to_set('link_port')}{second}"
    )
