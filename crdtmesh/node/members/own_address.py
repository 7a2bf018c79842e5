"""This machine's addresses: guesses the address to advertise, and finds its replacement when it changes."""

import contextlib
import ipaddress
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import ifaddr

from crdtmesh.common.bind_targets import BindTarget
from crdtmesh.common.networks import LOOPBACK, address_failure
from crdtmesh.common.operating_system import CAN_BIND_ABSENT, loopback_remedy
from crdtmesh.config.settings import NodeConfig, how_to_set
from crdtmesh.errors import ConfigError, StartError
from crdtmesh.node.warnings.member_warnings import is_here

# Linux only.
_INTERFACES: Final = Path("/sys/class/net")

# Multicast addresses of mDNS, used only for a route lookup, which sends nothing. The IPv6 address is site-local,
# because a link-local address has no route unless an interface is given.
_PROBE_ADDRESSES: Final = {4: ("224.0.0.251", 5353), 6: ("ff05::fb", 5353)}


class OwnAddress:
    """Chooses the address of a node, at its start and whenever the network changes.

    Args:
        has_data: whether the node has run before. It then starts on loopback if there is no address. A new node is
            refused instead, because its settings are probably wrong, and it would bootstrap a mesh of its own.
        is_checked: whether the machine must have the addresses that the settings name.

    Attributes:
        host: the address in use.
        is_missing: whether `host` is only the loopback address that stands in for a real one.
        is_proven: whether a test has shown that peers need `host`; see `Reachability`.

    Raises:
        ConfigError: there is no address, and the node can't start without one.
    """

    def __init__(self, config: NodeConfig, *, has_data: bool = False, is_checked: bool = True) -> None:
        self._is_checked = is_checked
        self._config = config
        self._target = BindTarget.parse(config.bind)
        self._interface: str | None = None
        self.is_proven = False
        self.is_missing = False
        try:
            self.host = self._first()
        except ConfigError:
            if not has_data or self._target.is_loopback:
                raise
            self.host = LOOPBACK if self._target.version == 4 else "::1"
            self.is_missing = True
        if is_checked and not (has_data and CAN_BIND_ABSENT):
            _require_own("api_bind", config.api_address)

    @property
    def is_wildcard(self) -> bool:
        """Whether the node listens on all addresses, so that its sockets never have to move."""
        return self._target.is_wildcard

    @property
    def is_free(self) -> bool:
        """Whether the settings leave the choice of the network to the node."""
        return self.is_wildcard and not self._config.advertise

    @property
    def listen_host(self) -> str:
        """The address to bind the ports to."""
        return self._config.bind if self.is_wildcard else self.host

    def best(self, *, knows_peers: bool) -> str | None:
        """Returns the address to use now, or None if there is none.

        Args:
            knows_peers: whether the node has met peers, even if they are down now. It then stays on its interface,
                also if a VPN takes over the route, until `Reachability` finds a better address.

        Raises:
            OSError: the interfaces can't be listed.
        """
        if self.is_free and not self.is_missing:
            return self._follow(knows_peers=knows_peers)
        if not self.is_missing and not _is_link_local(self.host) and is_here(self.host):
            return self.host
        try:
            return self._first()
        except ConfigError:
            return None

    def moved(self, host: str, *, is_proven: bool = False) -> None:
        """Records that the node uses another address."""
        self.is_proven = is_proven
        self.host = host
        self.is_missing = False

    def resume(self, proven: str) -> None:
        """Starts at the address that was proven in the last run, if the machine still has it."""
        if self.is_free and proven in _usable(self._target.version, addresses()):
            self.moved(proven, is_proven=True)

    def _first(self) -> str:
        config, target = self._config, self._target
        if target.is_wildcard:
            return config.advertise or guess_address(target.version)
        if target.address is not None:
            if self._is_checked:
                _require_own("bind", config.bind)
            return config.bind
        known = addresses()
        matching = [host for host, interface in known.items() if target.matches(host, interface) and is_here(host)]
        if not matching:
            own = ", ".join(f"{host} on {interface}" for host, interface in known.items())
            raise ConfigError(
                f"bind: no IPv{target.version} address of this machine matches the interface or subnet {config.bind}; "
                f"it has {own}; set it by {how_to_set('bind')}"
            )
        return min(matching, key=_is_link_local)

    def _follow(self, *, knows_peers: bool) -> str | None:
        known, version = addresses(), self._target.version
        # Looked up each time, because an address moves to a bridge when its interface joins one.
        self._interface = known.get(self.host, self._interface)
        next_host = successor(self.host, self._interface, known)
        if self.is_proven and next_host == self.host:
            return next_host
        is_makeshift = _is_makeshift(next_host or self.host, self._interface or "")
        if next_host is not None and knows_peers and not is_makeshift:
            return next_host
        if routed := _from_route(version):
            return routed
        if is_makeshift:  # the network may have no gateway
            better = {host: interface for host, interface in known.items() if not _is_makeshift(host, interface)}
            return _on_an_interface(version, better) or next_host
        return next_host


def _is_link_local(host: str) -> bool:
    return ipaddress.ip_address(host).is_link_local


def _is_makeshift(host: str, interface: str) -> bool:
    """Returns whether an address is of the kind that a machine has before DHCP responds."""
    return _is_link_local(host) or _is_bridge(interface)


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


def other_addresses(config: NodeConfig, host: str) -> list[str]:
    """Returns the addresses besides the announced `host` at which other machines may find the node."""
    target = BindTarget.parse(config.bind)
    if config.advertise or not target.is_wildcard:
        return []
    try:
        known = addresses()
    except OSError:
        return []
    return [each for each in _usable(target.version, known) if each != host and not _is_bridge(known[each])]


def _from_route(version: int) -> str | None:
    return route_source(*_PROBE_ADDRESSES[version])


def route_source(host: str, port: int) -> str | None:
    """Returns the source address that the kernel would use for a host, or None if other machines can't use it."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with contextlib.suppress(OSError), contextlib.closing(socket.socket(family, socket.SOCK_DGRAM)) as probe:
        probe.connect((host, port))
        found = str(probe.getsockname()[0])
        if _is_externally_usable(found):
            return found
    return None


def _on_an_interface(version: int, known: Mapping[str, str]) -> str | None:
    """Returns an address of an interface that is up. Bridges and link-local addresses are the last choice."""
    return min(
        _usable(version, known),
        key=lambda address: (_is_bridge(known[address]), ipaddress.ip_address(address).is_link_local),
        default=None,
    )


def _usable(version: int, known: Mapping[str, str]) -> list[str]:
    return [
        address
        for address, name in known.items()
        if ipaddress.ip_address(address).version == version and _is_externally_usable(address) and _is_up(name)
    ]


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
    """Returns whether an interface is a bridge without a network card, such as container runtimes create."""
    folder = _INTERFACES / interface
    return (folder / "bridge").exists() and not any(folder.glob("lower_*/device"))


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


def _require_own(setting: str, host: str) -> None:
    """Rejects a bind address that this machine doesn't have, such as one copied from an example.

    Raises:
        ConfigError: names the setting, and the addresses that there are.
    """
    if not is_here(host):
        own = ", ".join(filter(_is_externally_usable, addresses())) or "none beyond loopback"
        remedy = loopback_remedy(host) or f"set it by {how_to_set(setting)}"
        raise ConfigError(f"{setting}: {host} is no address of this machine, which has {own}; {remedy}")


def link_port_taken(config: NodeConfig, error: OSError) -> StartError:
    """Returns the error for a link port that can't be bound, with a remedy."""
    second = "; a second node on this machine may --bind 127.0.0.2" if config.bind == "127.0.0.1" else ""
    return StartError(
        f"link port {config.link_port} on {config.bind} is not available: {address_failure(error)}; "
        f"set another by {how_to_set('link_port')}{second}"
    )
