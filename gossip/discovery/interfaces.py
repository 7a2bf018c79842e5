"""Selects the local addresses that are used for multicast, and finds their networks.

One address is used for each interface and address family, because a group is joined once per interface. Link-local IPv6
addresses are excluded, because an announced address must have the same meaning on every machine.
"""

import contextlib
import ipaddress
import sys
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

import ifaddr

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

# Linux only.
_INTERFACES = Path("/sys/class/net")
_MEMBERSHIPS_MAX = Path("/proc/sys/net/ipv4/igmp_max_memberships")


@dataclass(frozen=True, slots=True)
class Interfaces:
    """A snapshot of the network interfaces in use.

    Attributes:
        senders: maps each source address for multicast to the index of its interface. An adapter that was reconnected
            has the same address but a new index.
        networks: the IPv4 and IPv6 networks of these interfaces. Only candidates within them are accepted.
    """

    senders: dict[str, int]
    networks: tuple[Network, ...]

    def remaining_from(self, earlier: Interfaces) -> list[str]:
        """Returns the sender addresses that are still on the same interface as in an earlier snapshot."""
        return [address for address, index in self.senders.items() if earlier.senders.get(address) == index]

    def is_local_sender(self, host: str, *, scope_id: int = 0) -> bool:
        """Whether a packet's source is this machine, or is on a network of these interfaces.

        `scope_id` is the index of the interface at which a packet from an IPv6 link-local address has arrived.
        """
        address = ipaddress.ip_address(host.partition("%")[0])
        if isinstance(address, ipaddress.IPv6Address):
            if address.is_link_local:
                return scope_id in self.senders.values()
            address = address.ipv4_mapped or address
        return address.is_loopback or any(address in network for network in self.networks)


def in_use(chosen: Sequence[str], adapters: Iterable[ifaddr.Adapter] | None = None) -> Interfaces:
    """Returns the interfaces of this machine, real adapters first.

    Linux lets a socket join an IPv4 group on only 20 interfaces by default. Those beyond the limit get no sender.

    Args:
        chosen: the sender addresses to use, which select their interfaces. If empty, all interfaces are used.
        adapters: replaces this machine's adapters, for tests.

    Raises:
        OSError: the interfaces cannot be listed.
    """
    senders: dict[str, int] = {}
    networks: list[Network] = []
    for adapter in sorted(ifaddr.get_adapters() if adapters is None else adapters, key=_rank):
        own = [ipaddress.ip_interface(f"{_text(ip)}/{ip.network_prefix}") for ip in adapter.ips]
        found = [each for each in chosen if _is_on(each, own)] if chosen else _sender_addresses(own)
        if found:
            senders.update(dict.fromkeys(found, adapter.index or 0))
            networks += [each.network for each in own if not _is_scoped(each)]
    for address in [each for each in senders if ":" not in each][_memberships_max() :]:
        del senders[address]
    return Interfaces(senders, tuple(networks))


def _rank(adapter: ifaddr.Adapter) -> int:
    """Orders interfaces: loopback and hardware, then tunnels and the like, then the bridges and ports of containers."""
    folder = _INTERFACES / adapter.name
    with contextlib.suppress(OSError):  # the interface has just gone, or a sandbox hides the folder
        if adapter.name == "lo" or _has_hardware(folder):
            return 0
        if (folder / "bridge").exists() or (folder / "brport").exists():
            return 2
    return 1


def _has_hardware(folder: Path) -> bool:
    """Whether an interface is a network card, or a bridge, bond or VLAN on top of one."""
    return (folder / "device").exists() or any(map(_has_hardware, folder.glob("lower_*")))


def _memberships_max() -> int:
    try:
        return int(_MEMBERSHIPS_MAX.read_text())
    except OSError, ValueError:
        return sys.maxsize


def _sender_addresses(own: Sequence[ipaddress.IPv4Interface | ipaddress.IPv6Interface]) -> list[str]:
    """Returns an interface's first usable address of each family. On loopback, only IPv4 supports multicast."""
    usable = [each for each in own if each.version == 4 or not (_is_scoped(each) or each.is_loopback)]
    first = {each.version: str(each.ip) for each in reversed(usable)}
    return [first[version] for version in sorted(first)]


def _is_on(address: str, own: Sequence[ipaddress.IPv4Interface | ipaddress.IPv6Interface]) -> bool:
    """Whether an interface has this address. The IPv4 loopback interface has every address of its network."""
    wanted = ipaddress.ip_address(address)
    return any(wanted == each.ip or (wanted.is_loopback and wanted in each.network) for each in own)


def _is_scoped(address: ipaddress.IPv4Interface | ipaddress.IPv6Interface) -> bool:
    """Whether an address is IPv6 link-local, and so is meaningful only together with an interface."""
    return address.version == 6 and address.is_link_local


def _text(ip: ifaddr.IP) -> str:
    return ip.ip if isinstance(ip.ip, str) else ip.ip[0]
