import ipaddress

import ifaddr

from gossip.discovery import interfaces
from gossip.discovery.interfaces import in_use


def adapter(name: str, index: int, *addresses: str) -> ifaddr.Adapter:
    ips = []
    for address in map(ipaddress.ip_interface, addresses):
        host = str(address.ip) if address.version == 4 else (str(address.ip), 0, index if address.is_link_local else 0)
        ips.append(ifaddr.IP(host, address.network.prefixlen, name))
    return ifaddr.Adapter(name, name, ips, index=index)


LOOPBACK = adapter("lo", 1, "127.0.0.1/8", "::1/128")
BOTH = adapter("eth0", 2, "10.0.0.5/24", "10.0.1.5/24", "fe80::5/64", "fd00::5/64")
BRIDGED = adapter("veth1", 3, "fe80::7/64")


def test_one_address_per_family_represents_an_interface() -> None:
    found = in_use((), [LOOPBACK, BOTH, BRIDGED])

    assert {"127.0.0.1": 1, "10.0.0.5": 2, "fd00::5": 2} == found.senders
    assert {"127.0.0.0/8", "::1/128", "10.0.0.0/24", "10.0.1.0/24", "fd00::/64"} == set(map(str, found.networks))


def test_listed_addresses_are_used_as_far_as_they_are_there() -> None:
    found = in_use(("fd00::5", "192.168.7.7"), [LOOPBACK, BOTH])

    assert {"fd00::5": 2} == found.senders
    assert {"127.0.0.9": 1} == in_use(("127.0.0.9",), [LOOPBACK, BOTH]).senders


def test_an_adapter_that_was_plugged_in_again_is_another_one() -> None:
    before = in_use((), [LOOPBACK, BOTH])
    after = in_use((), [LOOPBACK, adapter("eth0", 9, "10.0.0.5/24", "fd00::5/64")])

    assert ["127.0.0.1"] == after.remaining_from(before)


def test_container_bridges_leave_the_multicast_memberships_to_real_adapters(tmp_path, monkeypatch) -> None:
    for path in ("docker0/bridge", "docker1/bridge", "br0/bridge", "br0/lower_bond0/lower_eth1/device"):
        (tmp_path / path).mkdir(parents=True)
    (tmp_path / "limit").write_text("4\n")
    monkeypatch.setattr(interfaces, "_INTERFACES", tmp_path)
    monkeypatch.setattr(interfaces, "_MEMBERSHIPS_MAX", tmp_path / "limit")
    names = ("docker0", "docker1", "tun0", "br0")

    found = in_use((), [LOOPBACK, *(adapter(name, at, f"10.0.{at}.1/24") for at, name in enumerate(names, 2))])

    assert ["127.0.0.1", "10.0.5.1", "10.0.4.1", "10.0.2.1"] == list(found.senders)
