"""The values of the setting `bind`: an IP address, a subnet, or the name of an interface."""

import ipaddress
import re
from dataclasses import dataclass
from typing import Final

from crdtmesh.common.networks import Address, Network

# Linux and macOS allow 15 characters. A dot is followed by a VLAN number, which sets such a name apart from a hostname.
_INTERFACE: Final = re.compile(r"(?!localhost$)(?=.{1,15}$)[A-Za-z][\w-]*(\.\d+)*", re.ASCII)


@dataclass(frozen=True, slots=True)
class BindTarget:
    """Which of a machine's addresses a node may listen on. Exactly one attribute is set."""

    address: Address | None = None
    subnet: Network | None = None
    interface: str | None = None

    @classmethod
    def parse(cls, text: str) -> BindTarget:
        """Parses the setting. A subnet may have host bits, as in the output of `ip address`.

        Raises:
            ValueError: the text has none of the three formats.
        """
        if _INTERFACE.fullmatch(text):
            return cls(interface=text)
        if "/" in text:
            return cls(subnet=ipaddress.ip_network(text, strict=False))
        return cls(address=ipaddress.ip_address(text))

    @property
    def is_wildcard(self) -> bool:
        """Whether it is 0.0.0.0 or ::."""
        return self.address is not None and self.address.is_unspecified

    @property
    def is_loopback(self) -> bool:
        """Whether it is one loopback address."""
        return self.address is not None and self.address.is_loopback

    @property
    def version(self) -> int:
        """The IP version. An interface stands for its IPv4 address, since IPv6 addresses often appear before it."""
        chosen = self.address or self.subnet
        return 4 if chosen is None else chosen.version

    def matches(self, host: str, interface: str) -> bool:
        """Returns whether an address of this machine is in the subnet, or on the interface."""
        address = ipaddress.ip_address(host)
        if self.subnet is not None:
            return address in self.subnet
        return interface == self.interface and address.version == self.version
