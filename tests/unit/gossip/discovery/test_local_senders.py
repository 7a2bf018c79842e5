"""mDNS packets from outside the local networks are dropped."""

import ipaddress
from unittest.mock import Mock

import pytest

from gossip.discovery.interfaces import Interfaces
from gossip.discovery.local_senders import LocalSenders

LOOPBACK = Interfaces({"127.0.0.1": 1}, (ipaddress.ip_network("127.0.0.0/8"),))
LAN = Interfaces({"192.168.1.10": 2}, (ipaddress.ip_network("192.168.1.0/24"), ipaddress.ip_network("fd00:1::/64")))


@pytest.mark.parametrize(
    ("sender", "accepted_by"),
    [
        (("127.0.0.1", 5353), [LOOPBACK, LAN]),
        (("::ffff:127.0.0.1", 5353, 0, 0), [LOOPBACK, LAN]),
        (("192.168.1.11", 5353), [LAN]),
        (("::ffff:192.168.1.11", 5353, 0, 0), [LAN]),
        (("fd00:1::5", 5353, 0, 0), [LAN]),
        (("fe80::5%eth0", 5353, 0, 2), [LAN]),
        (("fe80::5%eth1", 5353, 0, 3), []),
        (("10.9.0.10", 40_000), []),
        (("::ffff:10.9.0.10", 40_000, 0, 0), []),
        (("fd00:2::5", 5353, 0, 0), []),
    ],
)
@pytest.mark.parametrize("used", [LOOPBACK, LAN], ids=["loopback", "lan"])
def test_only_packets_of_local_senders_arrive(sender, accepted_by, used) -> None:
    protocol = Mock()
    LocalSenders(protocol, lambda: used).datagram_received(b"query", sender)
    assert (used in accepted_by) == protocol.datagram_received.called
