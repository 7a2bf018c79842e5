"""Which address a node advertises after its machine's address changes."""

import ipaddress
from pathlib import Path

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.node.members import own_address
from crdtmesh.node.members.own_address import addresses, guess_address, require_own, successor

BEFORE = {"127.0.0.1": "lo", "192.168.1.10": "eth0", "172.17.0.1": "docker0", "fe80::1": "eth0"}


def test_the_address_stays_while_the_machine_has_it() -> None:
    assert "192.168.1.10" == successor("192.168.1.10", "eth0", {"192.168.1.9": "eth0", **BEFORE})
    assert "127.0.0.2" == successor("127.0.0.2", None, BEFORE), "a loopback alias is kept too"


def test_the_next_lease_of_the_same_interface_is_followed() -> None:
    now = {"172.17.0.1": "docker0", "fe80::1": "eth0", "192.168.1.77": "eth0"}

    assert "192.168.1.77" == successor("192.168.1.10", "eth0", now)


def test_no_other_interface_is_taken_while_the_cable_is_out() -> None:
    assert successor("192.168.1.10", "eth0", {"127.0.0.1": "lo", "172.17.0.1": "docker0", "fe80::1": "eth0"}) is None


def test_the_addresses_of_this_machine_are_known_with_their_interfaces() -> None:
    assert "lo" == addresses()["127.0.0.1"]


def test_an_address_of_another_machine_is_refused_by_its_setting() -> None:
    require_own(NodeConfig(bind="0.0.0.0", api_bind="127.0.0.1"))
    with pytest.raises(ConfigError, match=r"^bind: 192\.0\.2\.1 is no address of this machine, which has .*--bind"):
        require_own(NodeConfig(bind="192.0.2.1"))
    with pytest.raises(ConfigError, match=r"^api_bind: 192\.0\.2\.1 is no address"):
        require_own(NodeConfig(api_bind="192.0.2.1"))


@pytest.mark.parametrize("version", [4, 6])
def test_advertised_address_is_guessed_or_requested(version: int) -> None:
    found = {ipaddress.ip_address(address) for address in addresses()}
    reachable = {each for each in found if each.version == version and not (each.is_loopback or each.is_link_local)}

    if reachable:
        assert ipaddress.ip_address(guess_address(version)) in reachable
    else:
        with pytest.raises(ConfigError, match="--advertise"):
            guess_address(version)


def test_without_a_gateway_an_interface_that_is_up_gives_the_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, state in (("docker0", "up"), ("eth0", "up"), ("eth1", "down")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "operstate").write_text(f"{state}\n")
    (tmp_path / "docker0" / "bridge").mkdir()
    monkeypatch.setattr(own_address, "_INTERFACES", tmp_path)
    monkeypatch.setattr(own_address, "_from_route", lambda version: None)
    known = {"127.0.0.1": "lo", "10.9.9.9": "eth1", **BEFORE, "169.254.3.3": "eth0", "fd00::4": "eth0"}
    monkeypatch.setattr(own_address, "addresses", lambda: known)

    assert ["192.168.1.10", "fd00::4"] == [guess_address(4), guess_address(6)]
    del known["192.168.1.10"]
    assert "169.254.3.3" == guess_address(4)


def test_a_machine_with_the_other_ip_version_alone_is_told_how_to_use_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(own_address, "_from_route", lambda version: None)
    monkeypatch.setattr(own_address, "addresses", lambda: {"127.0.0.1": "lo", "fd00::4": "eth0"})

    with pytest.raises(ConfigError, match="set bind to ::"):
        guess_address(4)
